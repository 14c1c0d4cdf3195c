//! Converts arguments from Python, and errors to Python.

use std::time::Duration;

use leasehold::{Bytes, ErrorKind, coordination::Wait};
use pyo3::{
    exceptions::PyTypeError,
    import_exception,
    prelude::*,
    pybacked::PyBackedBytes,
    types::{PyBool, PyByteArray, PyBytes, PyMemoryView},
};

use crate::download::PART_BYTES;

import_exception!(pyleasehold.errors, Conflict);
import_exception!(pyleasehold.errors, Error);
import_exception!(pyleasehold.errors, Fenced);
import_exception!(pyleasehold.errors, InvalidInput);
import_exception!(pyleasehold.errors, PermissionDenied);
import_exception!(pyleasehold.errors, Unavailable);
import_exception!(pyleasehold.errors, UnknownOutcome);

pub fn exception(error: leasehold::Error) -> PyErr {
    let message = error.to_string();
    match error.kind() {
        // Each other class promises that nothing was written.
        _ if error.is_indeterminate() => UnknownOutcome::new_err(message),
        ErrorKind::Conflict => Conflict::new_err(message),
        ErrorKind::Fenced => Fenced::new_err(message),
        ErrorKind::InvalidInput => InvalidInput::new_err(message),
        ErrorKind::PermissionDenied => PermissionDenied::new_err(message),
        ErrorKind::Throttled | ErrorKind::Timeout | ErrorKind::Unavailable => Unavailable::new_err(message),
        _ => Error::new_err(message),
    }
}

/// Returns the error of a call that ended without a result.
pub fn panicked() -> leasehold::Error {
    leasehold::Error::new(ErrorKind::Unexpected, "the call panicked; this is a bug").indeterminate()
}

/// The content of a `bytes`, a `bytearray` or a `memoryview`.
pub struct Value(pub Bytes);

impl FromPyObject<'_, '_> for Value {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        if let Ok(bytes) = object.cast::<PyBytes>() {
            Ok(Self(match bytes.as_bytes() {
                small if small.len() < PART_BYTES => Bytes::copy_from_slice(small),
                // A thread that drops this needs no GIL, because the next call releases the object.
                _ => Bytes::from_owner(PyBackedBytes::from(bytes.to_owned())),
            }))
        } else if let Ok(array) = object.cast::<PyByteArray>() {
            Ok(Self(array.to_vec().into()))
        } else if object.is_instance_of::<PyMemoryView>() {
            object.call_method0("tobytes")?.extract()
        } else {
            Err(PyTypeError::new_err(format!("a value must be bytes, not {}", object.get_type().name()?)))
        }
    }
}

/// Converts the argument `name`, which is a number of seconds.
pub fn duration(name: &str, seconds: &Bound<'_, PyAny>) -> PyResult<Duration> {
    match seconds.extract::<f64>() {
        // `acquire(True)` waits without a limit in the module `threading`. It must not mean 1 s
        // here.
        Ok(number) if !seconds.is_instance_of::<PyBool>() => match number >= 0.0 {
            true => Ok(Duration::try_from_secs_f64(number).unwrap_or(Duration::MAX)),
            false => Err(InvalidInput::new_err(format!("{name} must be 0 or more seconds, not {number}"))),
        },
        _ => {
            let found = seconds.get_type().name()?;
            Err(PyTypeError::new_err(format!("{name} must be a number of seconds, not {found}")))
        }
    }
}

pub fn wait(timeout: &Bound<'_, PyAny>) -> PyResult<Wait> {
    if timeout.is_none() {
        return Ok(Wait::Forever);
    }
    Ok(match duration("timeout", timeout)? {
        Duration::ZERO => Wait::Try,
        Duration::MAX => Wait::Forever,
        limit => Wait::For(limit),
    })
}

//! A FUSE filesystem that has only an empty root directory.

use std::{
    fs::File,
    io::{Read, Write},
    os::fd::AsRawFd,
};

use rustix::io::{FdFlags, fcntl_setfd};

use crate::Mounted;

const GETATTR: u32 = 3;
const STATFS: u32 = 17;
const INIT: u32 = 26;
const OPENDIR: u32 = 27;

/// Mounts the filesystem. Returns `None` with a notice if that is not possible.
pub fn mount() -> Option<Mounted> {
    let Ok(device) = File::options().read(true).write(true).open("/dev/fuse") else {
        crate::skip("fuse", "run it as a user that may open /dev/fuse");
        return None;
    };
    // The command `mount` inherits the descriptor.
    fcntl_setfd(&device, FdFlags::empty()).unwrap();
    let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd());
    let mounted = Mounted::new("fuse", &options)?;
    // The thread ends when the filesystem is unmounted.
    std::thread::spawn(move || serve(device));
    Some(mounted)
}

/// Replies to the requests of the kernel, whose format is in `linux/fuse.h`.
fn serve(mut device: File) {
    let mut request = vec![0; 1 << 20];
    while device.read(&mut request).is_ok() {
        let opcode = u32::from_le_bytes(request[4..8].try_into().unwrap());
        let mut body = match opcode {
            INIT => vec![0; 64],
            GETATTR => vec![0; 104],
            STATFS => vec![0; 80],
            OPENDIR => vec![0; 16],
            _ => Vec::new(),
        };
        match opcode {
            // The version of the protocol, and the largest write.
            INIT => {
                body[0] = 7;
                body[4] = 31;
                body[21] = 16;
            }
            // The inode, and the mode of a directory.
            GETATTR => {
                body[16] = 1;
                body[76..80].copy_from_slice(&0o040_755_u32.to_le_bytes());
            }
            _ => {}
        }
        let error = if body.is_empty() { -rustix::io::Errno::IO.raw_os_error() } else { 0 };
        let length = 16 + body.len() as u32;
        let header = [&length.to_le_bytes()[..], &error.to_le_bytes(), &request[8..16]].concat();
        // Some requests have no reply, and the kernel refuses one.
        let _ = device.write(&[header, body].concat());
    }
}

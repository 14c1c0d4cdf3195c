//! [`Codec`]: encodes messages, most of which are small.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::BufferSettings;
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// The size of the buffer for a message, in bytes. It grows if needed.
///
/// tonic's own codec starts with 8 KiB. Allocating that takes longer than encoding a small message.
const BUFFER_BYTES: usize = 512;
/// The number of bytes after which a stream of messages is sent, as in tonic's own codec.
const FLUSH_BYTES: usize = 32 << 10;

/// Encodes messages of the type `T`, and decodes those of the type `U`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> tonic::codec::Codec for Codec<T, U>
where
    T: Message + 'static,
    U: Message + Default + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> ProstEncoder<T> {
        ProstCodec::<T, U>::raw_encoder(BufferSettings::new(BUFFER_BYTES, FLUSH_BYTES))
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstCodec::<T, U>::raw_decoder(BufferSettings::new(BUFFER_BYTES, FLUSH_BYTES))
    }
}

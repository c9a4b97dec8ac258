//! Encoding of row values, and helpers that validate stored fields.

use bytes::Bytes;
use hydrascale_types::RegionId;
use prost::Message;

use super::load_error::RowError;

/// Conversion between a row in memory and its stored message.
pub(crate) trait Codec: Sized {
    type Message: Message + Default;

    /// Returns the encoded [`Self::Message`].
    fn to_bytes(&self) -> Bytes;

    /// Converts a stored message; the error names an invalid field.
    fn from_message(row: Self::Message) -> Result<Self, RowError>;
}

/// A protobuf message is stored as it is.
impl<M: Message + Default> Codec for M {
    type Message = Self;

    fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    fn from_message(row: Self) -> Result<Self, RowError> {
        Ok(row)
    }
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Reads a field with a fixed length.
pub(crate) fn array<const N: usize>(
    field: &'static str,
    bytes: &[u8],
) -> Result<[u8; N], RowError> {
    bytes.try_into().map_err(|_| RowError::Field(field))
}

/// Reads a field in which no bytes mean `None`.
pub(crate) fn optional<T>(
    bytes: &Bytes,
    read: impl FnOnce(&[u8]) -> Result<T, RowError>,
) -> Result<Option<T>, RowError> {
    if bytes.is_empty() { Ok(None) } else { read(bytes).map(Some) }
}

/// Reads a region ID, where 0 means `None`.
pub(crate) fn region(field: &'static str, id: u32) -> Result<Option<RegionId>, RowError> {
    let id = u16::try_from(id).map_err(|_| RowError::Field(field))?;
    Ok((id != 0).then_some(RegionId(id)))
}

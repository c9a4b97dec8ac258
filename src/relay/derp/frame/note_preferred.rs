//! `NotePreferred`: tells the relay if it is the client's home. Used for metrics and for routing in
//! the mesh.

use super::{FrameError, FrameType};

/// Decodes the payload. Returns true if this relay is the client's home.
pub(super) fn note_preferred(payload: &[u8]) -> Result<bool, FrameError> {
    match payload {
        [0] => Ok(false),
        [1] => Ok(true),
        [] => Err(FrameError::TooShort { kind: FrameType::NotePreferred, got: 0, min: 1 }),
        [other, ..] => Err(FrameError::BadPreferred(*other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zero_and_one_are_accepted() {
        assert_eq!(note_preferred(&[1]), Ok(true));
        assert_eq!(note_preferred(&[0]), Ok(false));
        assert_eq!(note_preferred(&[2]), Err(FrameError::BadPreferred(2)));
    }
}

//! Workload of the Noise transport. It counts the bytes of the records.

use anyhow::{Result, ensure};
use bytes::BytesMut;
use hydrascale_control::noise::{NoiseStream, SessionKeys};
use tokio::io::AsyncWriteExt;

use crate::meter::Section;

const RECORDS: usize = 1_000;
/// Plaintext of each record; about as long as a patch in its HTTP/2 frame.
const PLAINTEXT: [u8; 128] = [7; 128];

/// Seals and flushes records, one at a time.
pub(super) async fn seal() -> Result<Section> {
    let keys = SessionKeys { client_to_server: [1; 32], server_to_client: [2; 32] };
    let (decoder, encoder) = keys.server_halves();
    let mut wire = Vec::with_capacity(2 * RECORDS * PLAINTEXT.len());
    let mut stream =
        NoiseStream::new(&mut wire, decoder, encoder, BytesMut::new(), BytesMut::new());
    let work = async move {
        for _ in 0..RECORDS {
            stream.write_all(&PLAINTEXT).await?;
            stream.flush().await?;
        }
        Ok(())
    };
    let (section, ()) = Section::measure("noise-records", RECORDS, work).await?;
    let (mut decoder, _) = keys.client_halves();
    let mut records = BytesMut::from(wire.as_slice());
    let mut opened = Vec::new();
    while let Some(plaintext) = decoder.decode(&mut records)? {
        opened.extend_from_slice(&plaintext);
    }
    ensure!(opened == PLAINTEXT.repeat(RECORDS), "the records do not contain the written bytes");
    Ok(section.with_bytes(wire.len()))
}

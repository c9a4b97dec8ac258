//! CPU time of the server's cryptography, with aws-lc-rs and without any protocol code.

use std::hint::black_box;
use std::time::Duration;

use anyhow::Result;
use aws_lc_rs::aead::{AES_128_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey};
use aws_lc_rs::aead::{NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};

use super::mean_cpu;

const HANDSHAKES: u32 = 500;
const RECORDS: u32 = 20_000;
const NOISE_RECORD_BYTES: u32 = 4096;
const TLS_RECORD_BYTES: u32 = 16 * 1024;
/// Size of the text that a TLS 1.3 server signs (RFC 8446 §4.4.3).
const SIGNED_BYTES: usize = 130;

/// Returns the CPU time of the server's public-key operations for one connection: as the responder
/// of Noise IK, and for TLS 1.3 with X25519 and a P-256 certificate.
pub fn handshake_cpu() -> Result<Duration> {
    let client = PrivateKey::generate(&X25519)?.compute_public_key()?;
    let exchange = |own: &PrivateKey| {
        let client = UnparsedPublicKey::new(&X25519, client.as_ref());
        agree(own, client, Unspecified, |secret| {
            black_box(secret);
            Ok(())
        })
    };
    let noise_static = PrivateKey::generate(&X25519)?;
    let certificate = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING)?;
    mean_cpu(HANDSHAKES, || {
        exchange(&PrivateKey::generate(&X25519)?)?;
        black_box(certificate.sign(&SystemRandom::new(), &[7; SIGNED_BYTES])?);

        // The tokens `es`, `ss`, `ee` and `se` of the pattern.
        let ephemeral = PrivateKey::generate(&X25519)?;
        for own in [&noise_static, &noise_static, &ephemeral, &ephemeral] {
            exchange(own)?;
        }
        Ok(())
    })
}

/// Returns the CPU seconds per byte that is sealed twice, in full records: by Noise with
/// ChaCha20-Poly1305, and by TLS with AES-128-GCM.
pub fn seal_cpu_per_byte() -> Result<f64> {
    let noise = cpu_per_byte(&CHACHA20_POLY1305, NOISE_RECORD_BYTES)?;
    Ok(noise + cpu_per_byte(&AES_128_GCM, TLS_RECORD_BYTES)?)
}

fn cpu_per_byte(cipher: &'static Algorithm, record_bytes: u32) -> Result<f64> {
    let key = LessSafeKey::new(UnboundKey::new(cipher, &vec![7; cipher.key_len()])?);
    let mut record = vec![0; record_bytes as usize];
    let cpu = mean_cpu(RECORDS, || {
        // The ciphertext is discarded, so the nonce may repeat.
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let _tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut record)?;
        Ok(())
    })?;
    Ok(cpu.as_secs_f64() / f64::from(record_bytes))
}

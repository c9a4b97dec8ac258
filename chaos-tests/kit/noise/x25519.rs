//! X25519 from aws-lc for snow. Snow's own takes a sixth of the CPU time of a fleet that reconnects.

use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{BoxedCryptoResolver, CryptoResolver, DefaultResolver, FallbackResolver};
use snow::types::{Cipher, Dh, Hash, Random};

const KEY_BYTES: usize = 32;

/// Returns snow's primitives with this X25519.
pub(super) fn resolver() -> BoxedCryptoResolver {
    Box::new(FallbackResolver::new(Box::<KeyPair>::default(), Box::new(DefaultResolver)))
}

#[derive(Default)]
struct KeyPair {
    private: Vec<u8>,
    public: Vec<u8>,
    key: Option<PrivateKey>,
}

impl CryptoResolver for KeyPair {
    fn resolve_dh(&self, _: &DHChoice) -> Option<Box<dyn Dh>> {
        Some(Box::<Self>::default())
    }

    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        None
    }

    fn resolve_hash(&self, _: &HashChoice) -> Option<Box<dyn Hash>> {
        None
    }

    fn resolve_cipher(&self, _: &CipherChoice) -> Option<Box<dyn Cipher>> {
        None
    }
}

impl Dh for KeyPair {
    fn name(&self) -> &'static str {
        "25519"
    }

    fn pub_len(&self) -> usize {
        KEY_BYTES
    }

    fn priv_len(&self) -> usize {
        KEY_BYTES
    }

    fn set(&mut self, private: &[u8]) {
        self.key = PrivateKey::from_private_key(&X25519, private).ok();
        let public = self.key.as_ref().and_then(|key| key.compute_public_key().ok());
        self.public = public.map(|key| key.as_ref().to_vec()).unwrap_or_default();
        self.private = private.to_vec();
    }

    fn generate(&mut self, _: &mut dyn Random) -> Result<(), snow::Error> {
        self.set(&rand::random::<[u8; KEY_BYTES]>());
        Ok(())
    }

    fn pubkey(&self) -> &[u8] {
        &self.public
    }

    fn privkey(&self) -> &[u8] {
        &self.private
    }

    fn dh(&self, public: &[u8], out: &mut [u8]) -> Result<(), snow::Error> {
        let key = self.key.as_ref().ok_or(snow::Error::Dh)?;
        let peer = UnparsedPublicKey::new(&X25519, &public[..KEY_BYTES]);
        agree(key, peer, snow::Error::Dh, |secret| {
            out[..KEY_BYTES].copy_from_slice(secret);
            Ok(())
        })
    }
}

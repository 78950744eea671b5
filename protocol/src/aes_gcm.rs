//! AES-256-GCM from whichever library is faster on this processor. Both produce the same bytes.
//!
//! AWS-LC uses the vector AES instructions (VAES) only together with AVX-512, and ring only together with AVX2. On processors that
//! have VAES but no AVX-512, such as AMD Zen 3 and Intel's desktop processors, ring is therefore almost twice as fast. It can be
//! removed when AWS-LC gains such code.

use ::ring::aead as ring;
use aws_lc_rs::aead as aws_lc;

/// The size of a KEK and of a data key.
pub const KEY_BYTES: usize = 32;

pub(crate) type Nonce = [u8; 12];
pub(crate) type Tag = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    AwsLc,
    Ring,
}

impl Library {
    /// Returns the library with the faster AES-GCM on this processor.
    #[must_use]
    pub fn fastest() -> Self {
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("vaes")
            && is_x86_feature_detected!("vpclmulqdq")
            && !is_x86_feature_detected!("avx512vl")
        {
            return Self::Ring;
        }
        Self::AwsLc
    }
}

/// Whether the processor has instructions for AES-GCM. Without them, as on a Raspberry Pi 4, ChaCha20 is several times faster.
#[must_use]
pub fn is_accelerated() -> bool {
    cfg_select! {
        target_arch = "x86_64" => is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq"),
        target_arch = "aarch64" => std::arch::is_aarch64_feature_detected!("aes"),
        _ => false,
    }
}

pub(crate) enum Key {
    AwsLc(aws_lc::LessSafeKey),
    Ring(Box<ring::LessSafeKey>),
}

impl Key {
    pub(crate) fn new(library: Library, key: &[u8; KEY_BYTES]) -> Self {
        match library {
            Library::AwsLc => Self::AwsLc(gcm_key(key)),
            Library::Ring => {
                let key =
                    ring::UnboundKey::new(&ring::AES_256_GCM, key).expect("an AES-256 key has 32 bytes");
                Self::Ring(Box::new(ring::LessSafeKey::new(key)))
            }
        }
    }

    /// Encrypts `data` in place. Returns `None` if it is too long for the cipher.
    pub(crate) fn seal(&self, nonce: Nonce, associated: &[u8], data: &mut [u8]) -> Option<Tag> {
        match self {
            Self::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
                let tag = key.seal_in_place_separate_tag(nonce, aws_lc::Aad::from(associated), data);
                tag.ok()?.as_ref().try_into().ok()
            }
            Self::Ring(key) => {
                let nonce = ring::Nonce::assume_unique_for_key(nonce);
                let tag = key.seal_in_place_separate_tag(nonce, ring::Aad::from(associated), data);
                tag.ok()?.as_ref().try_into().ok()
            }
        }
    }

    /// Like [`Key::seal`], but encrypts `plain` into `sealed`, which must have the same length.
    pub(crate) fn seal_into(
        &self,
        nonce: Nonce,
        associated: &[u8],
        plain: &[u8],
        sealed: &mut [u8],
    ) -> Option<Tag> {
        let Self::AwsLc(key) = self else {
            sealed.copy_from_slice(plain);
            return self.seal(nonce, associated, sealed);
        };
        let (nonce, mut tag) = (aws_lc::Nonce::assume_unique_for_key(nonce), Tag::default());
        key.seal_out_of_place_scatter(nonce, aws_lc::Aad::from(associated), plain, sealed, &[], &mut tag)
            .ok()?;
        Some(tag)
    }

    /// Like [`Key::open`], but decrypts `sealed` into `plain`, which must have the same length.
    #[must_use]
    pub(crate) fn open_into(
        &self,
        nonce: Nonce,
        associated: &[u8],
        sealed: &[u8],
        tag: &Tag,
        plain: &mut [u8],
    ) -> bool {
        match self {
            Self::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
                key.open_separate_gather(nonce, aws_lc::Aad::from(associated), sealed, tag, plain)
                    .is_ok()
            }
            Self::Ring(_) => {
                plain.copy_from_slice(sealed);
                self.open(nonce, associated, plain, tag)
            }
        }
    }

    /// Decrypts `data` in place, and returns whether it is authentic. If it is not, `data` must be discarded.
    #[must_use]
    pub(crate) fn open(&self, nonce: Nonce, associated: &[u8], data: &mut [u8], tag: &Tag) -> bool {
        match self {
            Self::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
                key.open_in_place_separate_tag(nonce, aws_lc::Aad::from(associated), tag, data)
                    .is_ok()
            }
            Self::Ring(key) => {
                let nonce = ring::Nonce::assume_unique_for_key(nonce);
                key.open_in_place_separate_tag(nonce, ring::Aad::from(associated), (*tag).into(), data, 0..)
                    .is_ok()
            }
        }
    }
}

/// Creates an AES-256-GCM key of AWS-LC, which unlike ring erases it when it is dropped.
#[must_use]
pub fn gcm_key(key: &[u8; KEY_BYTES]) -> aws_lc::LessSafeKey {
    let key = aws_lc::UnboundKey::new(&aws_lc::AES_256_GCM, key).expect("an AES-256 key has 32 bytes");
    aws_lc::LessSafeKey::new(key)
}

#[cfg(test)]
mod tests {
    use super::{Key, Library};

    /// The machines of one cluster may use different libraries.
    #[test]
    fn each_library_opens_what_the_other_sealed_and_rejects_changes() {
        let [aws_lc, ring] = [Library::AwsLc, Library::Ring].map(|library| Key::new(library, &[7; 32]));
        for (sealer, opener) in [(&aws_lc, &ring), (&ring, &aws_lc)] {
            for length in [1, 15, 16, 255, 4097, 32 * 1024] {
                let plain: Vec<u8> = (0..=250).cycle().take(length).collect();
                let mut sealed = plain.clone();
                let tag = sealer.seal([1; 12], b"position", &mut sealed).unwrap();
                let mut opened = vec![0; length];
                assert_eq!(
                    sealer.seal_into([1; 12], b"position", &plain, &mut opened),
                    Some(tag)
                );
                assert_eq!(opened, sealed);
                assert!(opener.open([1; 12], b"position", &mut opened, &tag));
                assert_eq!(opened, plain);
                assert!(!opener.open([1; 12], b"elsewhere", &mut sealed.clone(), &tag));
                opened.fill(0);
                assert!(opener.open_into([1; 12], b"position", &sealed, &tag, &mut opened));
                assert_eq!(opened, plain);
                sealed[length / 2] ^= 1;
                assert!(!opener.open_into([1; 12], b"position", &sealed, &tag, &mut opened));
                assert!(!opener.open([1; 12], b"position", &mut sealed, &tag));
            }
        }
    }
}

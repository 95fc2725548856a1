//! Random ids that cannot be guessed.

use crate::WriteError;

/// Bytes from the system's random source.
pub fn bytes<const N: usize>() -> Result<[u8; N], WriteError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| WriteError::Store(anyhow::anyhow!("generate an id: {error}")))?;
    Ok(bytes)
}

/// 128 random bits.
pub fn id() -> Result<u128, WriteError> {
    bytes().map(u128::from_be_bytes)
}

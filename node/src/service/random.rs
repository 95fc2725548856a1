//! Random ids.

/// 32 random hex digits.
///
/// # Errors
/// The system gives no randomness.
pub fn draw_id() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| anyhow::anyhow!("generate an id: {error}"))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

//! SHA-256 in lower-case hexadecimal. Views, networks and specs are compared by it.

pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    // `ring` returns a slice whose type does not state the length, 32 bytes.
    for (to, from) in hash
        .iter_mut()
        .zip(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref())
    {
        *to = *from;
    }
    hash
}

/// Lower-case hexadecimal SHA-256 of `bytes`: 64 characters.
pub fn sha256_hex(bytes: &[u8]) -> String {
    let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
    let digits = sha256(bytes).map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    str::from_utf8(digits.as_flattened()).unwrap_or_default().to_owned()
}

/// The first `length` characters of [`sha256_hex`], for names and labels.
pub fn short_hex(bytes: &[u8], length: usize) -> String {
    let mut text = sha256_hex(bytes);
    text.truncate(length);
    text
}

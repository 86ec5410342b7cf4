//! SHA-256 helpers. The operator compares peer list views, networks and specs by their hashes.

pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);

    // `ring` returns a slice, although the length is always 32 bytes.
    let mut hash = [0; 32];
    for (to, from) in hash.iter_mut().zip(digest.as_ref()) {
        *to = *from;
    }
    hash
}

/// Returns the SHA-256 hash as 64 lower-case hexadecimal digits.
pub fn sha256_hex(bytes: &[u8]) -> String {
    let digits = sha256(bytes).map(|byte| [hex_digit(byte >> 4), hex_digit(byte & 0x0f)]);
    str::from_utf8(digits.as_flattened()).unwrap_or_default().to_owned()
}

fn hex_digit(nibble: u8) -> u8 {
    b"0123456789abcdef"[usize::from(nibble)]
}

/// Returns the first `length` digits of [`sha256_hex`], for use in names and labels.
pub fn short_hex(bytes: &[u8], length: usize) -> String {
    let mut text = sha256_hex(bytes);
    text.truncate(length);
    text
}

//! Bounds on definitions and on the work that one login may cost.

/// Bytes in the name of a user, role or issuer. Every node holds every name.
pub const NAME_BYTES_MAX: usize = 256;

/// Rules of one role. A change of the role indexes all of them again.
pub const RULES_PER_ROLE_MAX: usize = 100_000;

/// Roles of one user or audience. A decision searches each role of the connection.
pub const ROLES_PER_HOLDER_MAX: usize = 64;

/// Credentials of one user. A wrong password is checked against each.
pub const CREDENTIALS_PER_USER_MAX: usize = 4;

/// Keys that one topic rule requires of a JSON payload.
pub const REQUIRED_KEYS_MAX: usize = 64;

/// Memory for checking one password with Argon2id. A client causes this cost before it has proved anything.
pub const ARGON2_MEMORY_BYTES_MAX: u32 = 64 << 20;

/// Passes of Argon2id over that memory: about a second at the largest size.
pub const ARGON2_PASSES_MAX: u32 = 16;

/// Iterations of PBKDF2, also in SCRAM: about a second.
pub const PBKDF2_ITERATIONS_MAX: u32 = 1_000_000;

/// Bytes in the salt or the hash of an imported password.
pub const HASH_BYTES_MAX: usize = 64;

/// Bytes in a client's SCRAM message. The first is kept until the second arrives.
pub const SCRAM_MESSAGE_BYTES_MAX: usize = 2 << 10;

// SCRAM escapes a byte of the user name as up to three, and needs room for the nonce.
const _: () = assert!(SCRAM_MESSAGE_BYTES_MAX >= 3 * NAME_BYTES_MAX + 512);

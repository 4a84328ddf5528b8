//! Measures decisions, logins and changes at two sizes, and the memory of users and connections.
//!
//! Run with `cargo run --release --package quorate-access --example costs`. Each time is the median of eleven rounds.
#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::hint::black_box;
use std::time::{Duration, Instant};

use quorate_access::{
    Applicant, Changes, Credential, Identity, Name, Policy, Rights, Role, Salt, User, Verifier, WallTime,
};
use quorate_codec::{Text, TopicName};

const NOW: WallTime = WallTime(0);

fn main() {
    let (secret, verifier) = Verifier::generate([1; 20], Salt([2; 16]));
    measure_memory(&verifier);
    for size in [10_000, 100_000] {
        println!("{size} rules in one role, {size} users");
        let mut policy = policy(size, size, &verifier);
        let rights = admit(&policy, &verifier, 0);
        let topic = |number| {
            TopicName::new(Text::parse(&format!("site/{}/line/{number}/state", number % 100)).unwrap())
        };
        let topics: Vec<TopicName> = (0..size).map(|number| topic(number * 7_919 % size).unwrap()).collect();
        let mut topics = topics.iter().cycle();
        report("decide a PUBLISH", size, |_| assert!(rights.publish(topics.next().unwrap()).is_allowed()));
        report("admit a connection", size, |number| admit(&policy, &verifier, number * 7_919 % size));
        report("change one user", 1_000, |number| policy.apply(set_user(number, &verifier)).unwrap());
    }
    println!("passwords");
    report("check a generated secret", 10_000, |_| assert!(verifier.verify(secret.as_bytes())));
    let chosen = Verifier::argon2id("pencil", Salt([2; 16])).unwrap();
    report("check an Argon2id password", 3, |_| assert!(chosen.verify(b"pencil")));
}

/// Runs first, while the allocator has no freed memory to reuse.
fn measure_memory(verifier: &Verifier) {
    const COUNT: u32 = 100_000;
    let resident = || {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
        Some(kib.trim().parse::<u32>().ok()? * 1024)
    };
    let Some(empty) = resident() else { return println!("memory: skipped, it needs Linux") };
    let policy = policy(1, COUNT, verifier);
    let with_users = resident().unwrap();
    let connections: Vec<Rights> = (0..COUNT).map(|number| admit(&policy, verifier, number)).collect();
    let per_connection = (resident().unwrap() - with_users) / COUNT;
    println!("memory: {} bytes per user, {per_connection} per connection", (with_users - empty) / COUNT);
    black_box(connections);
}

fn policy(rules: u32, user_count: u32, verifier: &Verifier) -> Policy {
    let rule = |number| format!("allow publish site/{}/line/{number}/+", number % 100).parse().unwrap();
    let role = Role { rules: (0..rules).map(rule).collect(), ..Role::default() };
    let mut policy = Policy::default();
    policy
        .apply(Changes { roles: [("plant".parse().unwrap(), Some(role))].into(), ..Changes::default() })
        .unwrap();
    for number in 0..user_count {
        policy.apply(set_user(number, verifier)).unwrap();
    }
    policy
}

fn set_user(number: u32, verifier: &Verifier) -> Changes {
    let user = User {
        roles: ["plant".parse().unwrap()].into(),
        credentials: [Credential { verifier: verifier.clone(), until: WallTime::NEVER }].into(),
        disabled: false,
    };
    Changes { users: [(name(number), Some(user))].into(), ..Changes::default() }
}

fn name(number: u32) -> Name {
    format!("pump-{number}").parse().unwrap()
}

fn admit(policy: &Policy, verifier: &Verifier, number: u32) -> Rights {
    let identity = Identity::Password { user: name(number), credential: verifier.fingerprint() };
    policy.admit(&Applicant { identity: &identity, client_id: "pump", address: None }, NOW).unwrap()
}

fn report<T>(what: &str, count: u32, mut operation: impl FnMut(u32) -> T) {
    let mut round = |_| {
        let started = Instant::now();
        (0..count).for_each(|number| drop(black_box(operation(number))));
        started.elapsed() / count
    };
    let mut rounds: [Duration; 11] = std::array::from_fn(&mut round);
    rounds.sort();
    println!("  {what}: {:?}", rounds[5]);
}

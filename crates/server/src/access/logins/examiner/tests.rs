//! Logins by password, SCRAM and token.

use std::num::NonZeroU32;
use std::time::Duration;

use aws_lc_rs::{digest, hmac, pbkdf2};
use data_encoding::BASE64;
use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::RwLock;
use quorate_access::{Changes, Credential, Issuer, Salt, User, Verifier};
use serde_json::{Value, json};

use super::*;
use crate::access::definitions::Definitions;
use crate::access::issuers::document;
use crate::access::logins::pool::Pool;
use crate::access::logins::{CHOSEN_PASSWORD_BYTES, Logins};

const NOW: WallTime = WallTime(1_000);

/// Has the shape of a token: `{"alg":"none"}`, `{}` and no signature.
const UNSIGNED: &str = "eyJhbGciOiJub25lIn0.e30.";

struct Bench {
    access: Arc<Access>,
    threads: HandshakeThreads,
    metrics: Arc<Metrics>,
}

impl Bench {
    /// One thread, and this many places in the queue.
    fn new(mode: Mode, places: usize) -> Bench {
        let mut definitions = Definitions::default();
        definitions.policy.apply(Changes { mode: Some(mode), ..Changes::default() }).unwrap();
        let (logins, definitions) = (Logins::with_pool(Pool::new(1, places)), RwLock::new(definitions));
        let access = Arc::new(Access { logins, definitions, ..Access::default() });
        Bench { access, threads: HandshakeThreads::new(1), metrics: Arc::default() }
    }

    fn set_user(&self, name: &str, verifier: &Verifier, disabled: bool) {
        let credentials = [Credential { verifier: verifier.clone(), until: WallTime::NEVER }].into();
        let users = [(name.parse().unwrap(), Some(User { credentials, disabled, ..User::default() }))].into();
        self.access.definitions.write().policy.apply(Changes { users, ..Changes::default() }).unwrap();
    }

    fn set_issuer(&self, issuer: Option<Issuer>) {
        let issuers = [("idp".parse().unwrap(), issuer)].into();
        self.access.definitions.write().policy.apply(Changes { issuers, ..Changes::default() }).unwrap();
    }

    async fn answer(&self, login: Login, exchange: Option<Exchange>) -> Answer {
        let Bench { access, threads, metrics } = self;
        Examiner { access, threads, metrics, calendar: || NOW }.answer(login, exchange).await
    }

    async fn verdict(&self, user: &str, password: &str) -> Verdict {
        let (user, password) = (Text::parse(user).ok(), Some(Bytes::copy_from_slice(password.as_bytes())));
        self.answer(Login::Password { user, password }, None).await.0
    }

    async fn log_in(&self, user: &str, password: &str) -> u8 {
        code(&self.verdict(user, password).await)
    }

    async fn start(&self, method: &'static str, data: &str) -> Answer {
        let login = Login::Start { method: Text::from_static(method), data: Some(data.to_owned().into()) };
        self.answer(login, None).await
    }

    /// The client's side of RFC 5802. Returns the challenge and the last verdict.
    async fn scram(&self, user: &str, secret: &str) -> (String, Verdict) {
        let first = format!("n={user},r=abc");
        let (Verdict::Challenge(challenge), exchange) =
            self.start(scram::METHOD, &format!("n,,{first}")).await
        else {
            panic!("no challenge for {user}");
        };
        let challenge = String::from_utf8(challenge.into()).unwrap();
        let parts: Vec<&str> = challenge.split(',').map(|part| &part[2..]).collect();
        let (salt, mut salted) = (BASE64.decode(parts[1].as_bytes()).unwrap(), [0; 32]);
        let iterations: NonZeroU32 = parts[2].parse().unwrap();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, secret.as_bytes(), &mut salted);
        let sign =
            |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
        let (key, last) = (sign(&salted, "Client Key"), format!("c=biws,r={}", parts[0]));
        let stored = digest::digest(&digest::SHA256, key.as_ref());
        let signature = sign(stored.as_ref(), &format!("{first},{challenge},{last}"));
        let proof: Vec<u8> =
            key.as_ref().iter().zip(signature.as_ref()).map(|(one, other)| one ^ other).collect();
        let data = Some(format!("{last},p={}", BASE64.encode(&proof)).into());
        (challenge.clone(), self.answer(Login::Continue { data }, exchange).await.0)
    }

    fn hashes(&self) -> u64 {
        self.metrics.access.slow_hashes.value()
    }
}

fn code(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Proven { .. } => 0,
        Verdict::Challenge(_) => 0x18,
        Verdict::Refused { reason, .. } => reason.value(),
    }
}

/// The cheapest verifier that counts as slow.
fn slow(password: &str) -> Verifier {
    Verifier::scram(password, Salt(random())).unwrap()
}

#[tokio::test]
async fn generated_secret_is_proven_without_the_pool_and_its_use_is_noted() {
    let bench = Bench::new(Mode::Enforce, 0);
    let (secret, verifier) = Verifier::generate(random(), Salt(random()));
    bench.set_user("bob", &verifier, false);
    let last_use = || bench.access.logins.last_use(&"bob".parse().unwrap(), verifier.fingerprint());
    assert_eq!(last_use(), None);
    assert_eq!(bench.log_in("bob", &secret).now_or_never(), Some(0));
    assert_eq!(last_use(), Some(NOW));
}

#[tokio::test]
async fn equal_logins_share_one_hash_which_is_remembered_until_the_credential_changes() {
    let bench = Bench::new(Mode::Report, 1);
    let old = slow("old");
    bench.set_user("bob", &old, false);
    assert_eq!(join_all((0..20).map(|_| bench.log_in("bob", "old"))).await, [0; 20]);
    assert_eq!(bench.log_in("bob", "old").now_or_never(), Some(0));
    assert_eq!(bench.hashes(), 1);
    assert_eq!(bench.log_in("bob", "other").await, 0x86);
    bench.set_user("bob", &old, true);
    assert_eq!(bench.log_in("bob", "old").await, 0x86);
    bench.set_user("bob", &slow("new"), false);
    assert_eq!([bench.log_in("bob", "old").await, bench.log_in("bob", "new").await], [0x86, 0]);

    let old_use = || bench.access.logins.last_use(&"bob".parse().unwrap(), old.fingerprint());
    assert!(old_use().is_some());
    bench.access.logins.sweep(&bench.access.definitions).await;
    assert!(old_use().is_none());
    assert_eq!(bench.log_in("bob", "new").now_or_never(), Some(0));
}

#[tokio::test]
async fn login_continues_when_the_equal_one_before_it_gives_up() {
    let bench = Bench::new(Mode::Report, 1);
    bench.set_user("bob", &slow("right"), false);
    let running = bench.access.logins.passwords.pool.turn(0).await.unwrap();
    let (mut first, mut second) =
        (Box::pin(bench.log_in("bob", "right")), Box::pin(bench.log_in("bob", "right")));
    assert_eq!([(&mut first).now_or_never(), (&mut second).now_or_never()], [None, None]);
    drop((first, running));
    assert_eq!(second.await, 0);
}

#[tokio::test]
async fn every_failure_looks_the_same_also_when_the_queue_is_full() {
    for (places, expected) in [(8, 0x86), (0, 0x89)] {
        let bench = Bench::new(Mode::Enforce, places);
        let (secret, quick) = Verifier::generate(random(), Salt(random()));
        bench.set_user("quick", &quick, false);
        bench.set_user("disabled", &quick, true);
        bench.set_user("slow", &slow("right"), false);
        let logins =
            [("quick", "wrong"), ("slow", "wrong"), ("disabled", &secret), ("nobody", "x"), (" ", "x")];
        let timed = logins.map(|(user, password)| async {
            let began = Instant::now();
            (bench.log_in(user, password).await, began.elapsed() >= FAILED_LOGIN_STEP)
        });
        assert_eq!(join_all(timed).await, [(expected, true); 5]);
    }
}

#[tokio::test]
async fn report_delays_no_failure() {
    assert_eq!(Bench::new(Mode::Report, 1).log_in("nobody", "x").now_or_never(), Some(0x86));
}

#[test]
fn failure_is_answered_at_the_next_whole_step() {
    let arrived = Instant::now();
    let after = |ms| failure_moment(arrived, arrived + Duration::from_millis(ms)) - arrived;
    assert_eq!([0, 40, 499, 700].map(after), [1, 1, 1, 2].map(|steps| FAILED_LOGIN_STEP * steps));
}

#[tokio::test]
async fn bad_token_is_not_authorized_unless_it_is_the_password_of_the_user() {
    let bench = Bench::new(Mode::Report, 1);
    bench.set_user("bob", &slow(UNSIGNED), false);
    assert_eq!([bench.log_in("bob", UNSIGNED).await, bench.log_in("eve", UNSIGNED).await], [0, 0x87]);
    assert_eq!(code(&bench.start(TOKEN_METHOD, "no token").await.0), 0x87);
    let as_name = bench.verdict(UNSIGNED, "x").await;
    assert!(matches!(as_name, Verdict::Refused { claimed: None, .. }), "{as_name:?}");
}

#[tokio::test]
async fn only_a_public_key_waits_for_a_thread_and_its_issuer_must_still_exist_then() {
    let bench = Bench::new(Mode::Report, 1);
    let cases: Value = serde_json::from_str(include_str!("../../issuers/pyjwt.json")).unwrap();
    let token = cases[0]["tokens"]["RS256"].as_str().unwrap();
    bench.set_issuer(Some(
        document::issuer(&json!({ "algorithm": "RS256", "keys": [cases[0]["pem"]] })).unwrap(),
    ));
    let by_auth = || async { code(&bench.start(TOKEN_METHOD, token).await.0) };
    assert_eq!([bench.log_in("any", token).await, by_auth().await], [0, 0]);

    let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
    let mut busy = Box::pin(bench.threads.run(false, move || released.recv()));
    assert!((&mut busy).now_or_never().is_none());
    let (mut first, mut second) = (Box::pin(bench.log_in("any", token)), Box::pin(by_auth()));
    assert_eq!([(&mut first).now_or_never(), (&mut second).now_or_never()], [None, None]);
    // `{"alg":"HS256"}`, `{}` and no signature.
    let shared = bench.start(TOKEN_METHOD, "eyJhbGciOiJIUzI1NiJ9.e30.").now_or_never();
    assert_eq!(shared.map(|(verdict, _)| code(&verdict)), Some(0x87));
    bench.set_issuer(None);
    drop(release);
    assert_eq!([first.await, second.await], [0x87, 0x87]);
}

#[tokio::test]
async fn scram_proves_the_secret_and_gives_unknown_users_a_steady_salt() {
    let [bench, peer] = [(); 2].map(|()| Bench::new(Mode::Report, 0));
    bench.access.logins.derive_decoys_from(b"cluster");
    peer.access.logins.derive_decoys_from(b"cluster");
    let (secret, verifier) = Verifier::generate(random(), Salt(random()));
    bench.set_user("bob", &verifier, false);
    let (_, verdict) = bench.scram("bob", &secret).await;
    assert!(matches!(&verdict, Verdict::Proven { data: Some(data), .. } if data.starts_with(b"v=")));
    let (real, wrong) = bench.scram("bob", "wrong").await;
    let ((here, unknown), (there, _)) = (bench.scram("eve", "x").await, peer.scram("eve", "x").await);
    assert_eq!([code(&wrong), code(&unknown)], [0x86; 2]);
    assert_eq!(real.len(), here.len());
    assert_ne!(here, there, "each exchange has its own nonce");
    assert_eq!(here.split_once(",s=").unwrap().1, there.split_once(",s=").unwrap().1);
}

#[tokio::test]
async fn steps_that_fit_no_exchange_are_refused() {
    let bench = Bench::new(Mode::Report, 0);
    assert_eq!(code(&bench.start("SCRAM-SHA-1", "n,,n=bob,r=abc").await.0), 0x8c);
    assert_eq!(code(&bench.start(scram::METHOD, "bob").await.0), 0x82);
    assert_eq!(code(&bench.start(scram::METHOD, "p=tls-unique,,n=bob,r=abc").await.0), 0x87);
    assert_eq!(code(&bench.answer(Login::Continue { data: None }, None).await.0), 0x82);
}

#[tokio::test]
async fn chosen_password_is_hashed_within_the_memory_that_it_reserves() {
    let logins = Logins::default();
    let verifier = logins.hash("grüße".to_owned()).await.unwrap();
    assert_eq!(verifier.memory_bytes(), CHOSEN_PASSWORD_BYTES);
    assert_eq!(logins.verify(verifier, "grüße".to_owned()).await, Ok(true));
}

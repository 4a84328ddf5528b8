//! Revocation lists and the name in a client certificate, on the real binary.

use quorate_tests::access::Administer;
use quorate_tests::{Serve, wait_for};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, DnType, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams, SanType, date_time_ymd,
};
use serde_json::{Value, json};

const BROKEN: &str = r#"quorate_revocation_list_broken{listener="tls"}"#;
const EXPIRED: &str = r#"quorate_revocation_list_expired{listener="tls"}"#;
const WITH_LIST: &str = "client_crl_file = \"tls/crl.pem\"";

/// A node's directory with an authority, and certificates for the clients `pump-1` and `pump-2` with these serial numbers.
struct Plant {
    serve: Serve,
    authority: Issuer<'static, KeyPair>,
}

impl Plant {
    fn new(test: &str) -> Plant {
        let serve = Serve::new(test).unwrap();
        for arguments in ["cert ca --dir tls", "cert node n1 --dir tls"] {
            assert!(serve.run(arguments).unwrap().status.success(), "{arguments}");
        }
        let read = |file: &str| std::fs::read_to_string(serve.dir().join("tls").join(file)).unwrap();
        let key = KeyPair::from_pem(&read("ca.key")).unwrap();
        let plant = Plant { authority: Issuer::from_ca_cert_pem(&read("ca.pem"), key).unwrap(), serve };
        for serial in [1_u64, 2] {
            let mut params = CertificateParams::new(vec![format!("pump-{serial}.example.net")]).unwrap();
            params.subject_alt_names.push(SanType::URI(format!("urn:pump:{serial}").try_into().unwrap()));
            params.distinguished_name.push(DnType::CommonName, format!("pump-{serial}"));
            params.serial_number = Some(serial.into());
            let key = KeyPair::generate().unwrap();
            plant.write(
                &format!("pump-{serial}.pem"),
                &params.signed_by(&key, &plant.authority).unwrap().pem(),
            );
            plant.write(&format!("pump-{serial}.key"), &key.serialize_pem());
        }
        plant
    }

    /// Renames the file into place, so that the node never sees a part of it.
    fn write(&self, file: &str, text: &str) {
        let tls = self.serve.dir().join("tls");
        std::fs::write(tls.join("new"), text).unwrap();
        std::fs::rename(tls.join("new"), tls.join(file)).unwrap();
    }

    fn revoke(&self, serials: &[u64], next_update_year: i32) {
        let entry = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(next_update_year, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("crl.pem", &list.signed_by(&self.authority).unwrap().pem().unwrap());
    }

    fn listener(&self, keys: &str) -> String {
        format!(
            "[[listener]]\nkind = \"tls\"\nbind = \"127.0.0.1:{}\"\ncert_file = \"tls/n1.pem\"\n\
             key_file = \"tls/n1.key\"\nclient_certificate = \"required\"\nclient_ca_file = \"tls/ca.pem\"\n{keys}\n",
            self.serve.port
        )
    }

    fn start(&mut self, keys: &str) {
        self.serve.start(&self.listener(keys)).unwrap();
    }

    fn client(&self, pump: u64) -> String {
        let port = self.serve.port;
        format!(
            "--cafile tls/ca.pem --cert tls/pump-{pump}.pem --key tls/pump-{pump}.key -h localhost -p {port}"
        )
    }

    fn publishes(&self, pump: u64, topic: &str) -> bool {
        self.serve
            .run(&format!("pub {} -V 5 -t {topic} -q 1 -r -m on", self.client(pump)))
            .unwrap()
            .status
            .success()
    }

    fn wait_for_metric(&self, series: &str, value: u64) {
        let line = format!("{series} {value}");
        let metrics = || self.serve.call("GET /metrics", &Value::Null).unwrap().body;
        wait_for(&line, || metrics().lines().any(|found| found == line).then_some(())).unwrap();
    }

    /// With both pumps connected, `revoke` must close the connection of the first and no other.
    fn check_live_revocation(&self, revoke: impl FnOnce()) {
        let subscribe =
            |pump| self.serve.spawn(&format!("sub {} -t a -q 1 -C 1 -W 60", self.client(pump))).unwrap();
        let (mut revoked, other) = (subscribe(1), subscribe(2));
        self.wait_for_metric("quorate_connects_total", 2);
        revoke();
        self.wait_for_metric(r#"quorate_disconnects_total{cause="denied"}"#, 1);
        assert!(!self.publishes(1, "a"));
        assert!(self.publishes(2, "a"));
        assert_eq!(other.wait_with_output().unwrap().stdout, b"on\n");
        let _ended_already = revoked.kill();
        assert_eq!(revoked.wait_with_output().unwrap().stdout, b"");
        self.wait_for_metric(r#"quorate_disconnects_total{cause="denied"}"#, 1);
        assert!(self.serve.log().unwrap().contains("certificate is revoked in client_crl_file"));
    }
}

#[test]
fn new_list_closes_the_live_connection_of_a_revoked_certificate() {
    let mut plant = Plant::new("crl-live");
    plant.revoke(&[], 4000);
    plant.start(WITH_LIST);
    plant.check_live_revocation(|| plant.revoke(&[1], 4000));
}

#[test]
fn list_added_by_a_reload_reaches_connections_from_before() {
    let mut plant = Plant::new("crl-reload");
    plant.start("");
    plant.check_live_revocation(|| {
        plant.revoke(&[1], 4000);
        plant.serve.configure(&plant.listener(WITH_LIST)).unwrap();
        plant.serve.signal("HUP").unwrap();
    });
}

#[test]
fn expired_list_counts_and_outlasts_a_broken_one_which_prevents_a_start() {
    let mut plant = Plant::new("crl-broken");
    plant.revoke(&[1], 2021);
    plant.start(WITH_LIST);
    plant.wait_for_metric(EXPIRED, 1);
    plant.write("crl.pem", "<html>502 Bad Gateway</html>");
    plant.wait_for_metric(BROKEN, 1);
    assert_eq!([1, 2].map(|pump| plant.publishes(pump, "a")), [false, true]);

    plant.revoke(&[2], 4000);
    plant.wait_for_metric(BROKEN, 0);
    plant.wait_for_metric(EXPIRED, 0);
    assert_eq!([1, 2].map(|pump| plant.publishes(pump, "a")), [true, false]);

    std::fs::remove_file(plant.serve.dir().join("tls/crl.pem")).unwrap();
    plant.wait_for_metric(BROKEN, 1);
    assert!(!plant.publishes(2, "a"));
    plant.serve.signal("TERM").unwrap();
    assert_eq!(plant.serve.wait().unwrap().code(), Some(0));
    let failed = plant.serve.start(&plant.listener(WITH_LIST)).unwrap_err();
    assert_eq!(plant.serve.wait().unwrap().code(), Some(69), "{failed:#}");
    assert!(plant.serve.log().unwrap().contains("crl.pem"));
}

#[test]
fn certificate_name_chooses_the_user() {
    for (key, user) in [("dns", "pump-1.example.net"), ("uri", "urn:pump:1")] {
        let mut plant = Plant::new(&format!("name-{key}"));
        plant.start(&format!("principal = \"certificate\"\ncertificate_name = \"{key}\""));
        plant.serve.add_role("own", &["allow publish %u"]).unwrap();
        plant.serve.apply(&[("grant", "certificate", json!({ "roles": ["own"] }))]).unwrap();
        plant.serve.enforce().unwrap();
        assert_eq!([user, "pump-1"].map(|topic| plant.publishes(1, topic)), [true, false], "{key}");
    }
}

#[test]
fn keys_that_would_have_no_effect_are_errors() {
    let serve = Serve::new("crl-keys").unwrap();
    let tls = "kind = \"tls\"\ncert_file = \"c\"\nkey_file = \"k\"";
    let proxied = "proxy_protocol = true\nproxy_trusted = [\"127.0.0.1\"]\nprincipal = \"certificate\"";
    for (keys, words) in [
        (WITH_LIST.to_owned(), "for listeners with TLS only"),
        (format!("{tls}\n{WITH_LIST}"), "checks no client certificates"),
        ("certificate_name = \"dns\"".to_owned(), "the principal here is the user name"),
        (format!("{proxied}\ncertificate_name = \"uri\""), "all that a load balancer passes on"),
    ] {
        serve.configure(&format!("[[listener]]\nbind = \"127.0.0.1:{}\"\n{keys}\n", serve.port)).unwrap();
        let output = serve.run("serve --config quorate.toml").unwrap();
        assert_eq!(output.status.code(), Some(78), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    }
}

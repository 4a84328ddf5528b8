//! The certificate of the links between nodes changes while they run.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_tests::certificate::sign_until;
use quorate_tests::{Cluster, wait_for};

fn reload(cluster: &Cluster) -> (bool, String) {
    let output = cluster.operate(0, &["reload"]).unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(said).unwrap())
}

#[test]
fn renewed_certificate_counts_for_new_links_and_a_wrong_one_is_refused() {
    let mut cluster = Cluster::start("peer-certificate", 3).unwrap();
    let tls = cluster.dir().join("tls");
    let take_from_n2 = |kind: &str| {
        std::fs::copy(tls.join(format!("n2.{kind}")), tls.join(format!("n1.{kind}"))).unwrap();
    };
    take_from_n2("key");
    let (is_done, said) = reload(&cluster);
    assert!(!is_done && said.contains("links between nodes") && said.contains("key"), "{said}");
    take_from_n2("pem");
    let (is_done, said) = reload(&cluster);
    assert!(!is_done && said.contains("do not accept the certificate"), "it is another node's: {said}");
    for kind in ["pem", "key"] {
        std::fs::remove_file(tls.join(format!("n1.{kind}"))).unwrap();
    }
    cluster.run("cert node n1 --dir tls").unwrap();
    let (is_done, said) = reload(&cluster);
    assert!(is_done && said.contains("peer.certificate"), "{said}");
    cluster.kill(1).unwrap();
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
}

#[test]
fn authority_of_the_nodes_is_replaced_while_they_run() {
    let mut cluster = Cluster::start("peer-authority", 3).unwrap();
    let (tls, new) = (cluster.dir().join("tls"), cluster.dir().join("new"));
    let files = |from: &Path, to: &Path| std::fs::copy(from, to).map(|_| ()).unwrap();
    let all_take = |cluster: &Cluster| {
        for place in 0..3 {
            let output = cluster.operate(place, &["reload"]).unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
    };
    // Each breaks and makes its links again.
    let restart = |cluster: &mut Cluster, place: usize| {
        cluster.kill(place).unwrap();
        cluster.restart(place).unwrap();
        cluster.wait_ready(place).unwrap();
    };
    cluster.run("cert ca --dir new").unwrap();
    let read = |file: PathBuf| std::fs::read_to_string(file).unwrap();
    let both = read(tls.join("ca.pem")) + &read(new.join("ca.pem"));
    std::fs::write(tls.join("ca.pem"), both).unwrap();
    all_take(&cluster);
    for (place, name) in ["n1", "n2", "n3"].into_iter().enumerate() {
        cluster.run(&format!("cert node {name} --dir new")).unwrap();
        for kind in ["pem", "key"] {
            let file = format!("{name}.{kind}");
            files(&new.join(&file), &tls.join(&file));
        }
        restart(&mut cluster, place);
    }
    all_take(&cluster);
    files(&new.join("ca.pem"), &tls.join("ca.pem"));
    all_take(&cluster);
    (0..3).for_each(|place| restart(&mut cluster, place));
}

#[test]
fn certificate_that_is_renewed_during_a_start_is_noticed() {
    let mut cluster = Cluster::start("peer-starting", 3).unwrap();
    let tls = cluster.dir().join("tls");
    let copy = |from: &str, to: &str| {
        for kind in ["key", "pem"] {
            std::fs::copy(tls.join(format!("{from}.{kind}")), tls.join(format!("{to}.{kind}"))).unwrap();
        }
    };
    cluster.kill(2).unwrap();
    // Without its data, the node cannot finish its start until it has a link.
    cluster.wipe(2).unwrap();
    copy("n3", "good");
    copy("n2", "n3");
    cluster.restart(2).unwrap();
    wait_for("the node to read the wrong certificate", || {
        cluster.log().ok()?.contains("until the certificate in [peer] is replaced").then_some(())
    })
    .unwrap();
    copy("good", "n3");
    cluster.wait_ready(2).unwrap();
}

#[test]
fn node_that_starts_with_an_expired_certificate_says_so_until_it_is_renewed() {
    let mut cluster = Cluster::start("peer-expired", 3).unwrap();
    let tls = cluster.dir().join("tls");
    cluster.kill(1).unwrap();
    sign_until(&tls, "n2", SystemTime::now() - Duration::from_secs(60)).unwrap();
    cluster.restart(1).unwrap();
    let blames_certificate = || {
        let output = cluster.operate(1, &["explain", "node"]).unwrap();
        String::from_utf8(output.stdout).unwrap().contains("certificate for links between nodes has expired")
    };
    wait_for("the node to name its certificate", || blames_certificate().then_some(())).unwrap();
    sign_until(&tls, "n2", SystemTime::now() + Duration::from_secs(3_600)).unwrap();
    cluster.wait_ready(1).unwrap();
    assert!(!blames_certificate());
}

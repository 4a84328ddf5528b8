//! Formats against what mosquitto_sub prints for the same message.

use bytes::Bytes;
use quorate_client as client;
use quorate_codec::{PacketId, PublishProperties, PublishQoS};

use super::*;

/// 1 August 2026, 09:05:03.000120045, an hour and a half east of Greenwich.
fn time() -> ZonedDateTime {
    "2026-08-01T09:05:03.000120045+01:30[+01:30]".parse().unwrap()
}

fn message(payload: &'static [u8]) -> Publish {
    let qos = PublishQoS::AtLeastOnce(PacketId::new(7).unwrap());
    client::publish_packet(client::topic_name("a/b").unwrap(), Bytes::from_static(payload), qos)
}

fn written(format: &MessageFormat, publish: &Publish) -> (String, Shown) {
    let topic = publish.topic.clone().unwrap();
    let mut out = Vec::new();
    let shown = format.write(publish, &topic, &time(), &mut out).unwrap();
    (String::from_utf8(out).unwrap(), shown)
}

/// What `-F` makes of a payload, without the newline.
fn check(format: &str, payload: &'static str, expected: &str) {
    let parsed = MessageFormat::parse(format, false, Layout::Compact).unwrap();
    assert_eq!(written(&parsed, &message(payload.as_bytes())).0, expected, "{format}");
}

#[test]
fn plain_forms_are_those_of_mosquitto_sub() {
    for (verbose, newline, payload, expected) in [
        (false, true, "hi", "hi\n"),
        (false, false, "hi", "hi"),
        (false, true, "", ""),
        (true, true, "hi", "a/b hi\n"),
        (true, false, "hi", "a/b hi"),
        (true, true, "", "a/b (null)\n"),
        (true, false, "", ""),
    ] {
        let (text, _) = written(&MessageFormat::plain(verbose, newline), &message(payload.as_bytes()));
        assert_eq!(text, expected);
    }
}

#[test]
fn every_sequence_is_replaced() {
    check("%t|%p|%q|%r|%m|%l", "hi", "a/b|hi|1|0|7|2");
    check(r"%x %X\t%%\\n@@\v", "\u{ff}", "c3bf C3BF\t%\\n@\x0b");
    check("%I %U", "", "2026-08-01T09:05:03+0130 1785569703.000120045");
    check("é%t", "", "éa/b");
    for format in ["%", "%?", "\\", "\\q", "@", "%-", "%0", "%5", "%5.", "%0-5l", "%99999t"] {
        assert!(MessageFormat::parse(format, false, Layout::Compact).is_err(), "{format}");
    }
}

#[test]
fn widths_fill_up_and_cut_as_mosquitto_sub_does() {
    for (format, expected) in [
        ("%10t|%-10t|%010t|", "       a/b|a/b       |       a/b|"),
        ("%.2t|%5.2t|%-5.2t|%.0t|", "a/|   a/|a/   ||"),
        ("%5l|%05l|%-5l|%-05l|%3m|", "   11|00011|11   |11   |  7|"),
        (
            "%15p|%-15p|%015p|%5p|%-5p|%.3p|",
            "    hello world|hello world    |0000hello world|hello|hello|hello world|",
        ),
        ("%4x|%24X|%-24x|", "6865|  68656C6C6F20776F726C64|68656c6c6f20776f726c64  |"),
        ("%5q|%5r|%5%|", "1|0|%|"),
        ("%E|%5E|%05E|%C|%5C|%A|%F|%S|%D|%P|", "|     |00000||     ||||||"),
        ("%30I|", "      2026-08-01T09:05:03+0130|"),
    ] {
        check(format, "hello world", expected);
    }
}

#[test]
fn times_are_those_of_strftime_in_the_c_locale() {
    for (format, expected) in [
        ("@Y-@m-@dT@H:@M:@S@z", "2026-08-01T09:05:03+0130"),
        (
            "@c|@x|@X|@r|@D|@F|@T|@R",
            "Sat Aug  1 09:05:03 2026|08/01/26|09:05:03|09:05:03 AM|08/01/26|2026-08-01|09:05:03|09:05",
        ),
        (
            "@a @A @b @B @h @C @e @g @G @I @j @k @l @p @P",
            "Sat Saturday Aug August Aug 20  1 26 2026 09 213  9  9 AM am",
        ),
        ("@s @N @u @U @V @w @W @y", "1785569703 000120045 6 30 31 6 30 26"),
        ("@Q @+ @é", "%Q %+ %é"),
    ] {
        check(format, "", expected);
    }
}

#[test]
fn properties_are_shown_alone_and_in_json() {
    let properties = PublishProperties {
        payload_is_utf8: Some(true),
        message_expiry_s: Some(60),
        content_type: Some(client::text("ct").unwrap()),
        response_topic: Some(client::topic_name("r/t").unwrap()),
        correlation_data: Some(Bytes::from_static(b"id")),
        subscription_identifiers: vec![3, 4],
        topic_alias: None,
        user_properties: [("k", "v"), ("k", "w")]
            .map(|(name, value)| (client::text(name).unwrap(), client::text(value).unwrap()))
            .to_vec(),
    };
    let publish = Publish { properties: Some(Box::new(properties)), ..message(b"x") };
    let format = |text| MessageFormat::parse(text, false, Layout::Compact).unwrap();
    let (text, _) = written(&format("%C|%5C|%E|%08E|%F|%3F|%R|%P|%D|%S"), &publish);
    assert_eq!(text, "ct|   ct|60|00000060|1|  1|r/t|k:v k:w|id|3 4");
    let expected = concat!(
        r#"{"tst":"2026-08-01T09:05:03.000120+0130","topic":"a/b","qos":1,"retain":0,"payloadlen":1,"mid":7,"#,
        r#""properties":{"payload-format-indicator":1,"message-expiry-interval":60,"content-type":"ct","#,
        r#""response-topic":"r/t","correlation-data":"id","subscription-identifier":3,"#,
        r#""subscription-identifier":4,"user-properties":{"k":"v","k":"w"}},"payload":"x"}"#,
    );
    assert_eq!(written(&format("%j"), &publish).0, expected);
}

#[test]
fn json_payload_is_a_part_of_the_document_and_keeps_its_numbers() {
    let head = r#"{"tst":"2026-08-01T09:05:03.000120+0130","topic":"a/b","qos":1,"retain":0,"payloadlen":"#;
    let format = MessageFormat::parse("%J", false, Layout::Compact).unwrap();
    for (payload, length, expected) in [
        (r#" {"a" : 27.0, "b": [1, 2,{}], "c d":"\"x, y"}"#, 45, r#"{"a":27.0,"b":[1,2,{}],"c d":"\"x, y"}"#),
        ("12345678901234567890", 20, "12345678901234567890"),
        ("", 0, "null"),
    ] {
        let (text, shown) = written(&format, &message(payload.as_bytes()));
        assert_eq!(
            (text, shown),
            (format!(r#"{head}{length},"mid":7,"payload":{expected}}}"#), Shown::Whole)
        );
    }
    let deep: &'static str = Box::leak("[".repeat(100_000).into_boxed_str());
    for payload in ["{", "12 13", "hello", "{\"a\":\"\u{1}\"}", deep] {
        assert_eq!(written(&format, &message(payload.as_bytes())), (String::new(), Shown::WithoutJson));
    }
    assert_eq!(written(&format, &message(b"\"\xff\"")).1, Shown::WithoutJson);
}

#[test]
fn pretty_json_has_a_line_for_each_member() {
    let format = MessageFormat::parse("%J", true, Layout::Pretty).unwrap();
    let (text, _) = written(&format, &message(br#"{"a": 27, "b": [1, 2,{},[]], "c":"x"}"#));
    let expected = "{\n\t\"tst\":\t\"2026-08-01T09:05:03.000120+0130\",\n\t\"topic\":\t\"a/b\",\n\t\"qos\":\t1,\n\t\"retain\":\t0,\n\t\
        \"payloadlen\":\t37,\n\t\"mid\":\t7,\n\t\"payload\":\t{\n\t\t\"a\":\t27,\n\t\t\"b\":\t[1, 2, {\n\t\t\t}, []],\n\t\t\
        \"c\":\t\"x\"\n\t}\n}\n";
    assert_eq!(text, expected);
}

/// Formats put together print what they print alone: nothing that a sequence takes reaches beyond its end.
#[test]
fn formats_put_together_print_what_each_prints() {
    const PIECES: [&str; 36] = [
        "%", "@", "\\", "-", "0", "5", ".", "12", "t", "p", "x", "X", "q", "r", "m", "l", "j", "J", "C", "D",
        "E", "F", "P", "R", "S", "A", "I", "U", "H", "N", "n", "é", " ", "%%", "@@", "\\\\",
    ];
    let mut random = client::Random::new(17);
    let mut some = move || -> String {
        let count = 1 + random.below(8);
        (0..count).map(|_| PIECES[random.below(PIECES.len() as u64) as usize]).collect()
    };
    let publish = message("{\"é\": [1]}".as_bytes());
    let print = |format: &str| {
        let parsed = MessageFormat::parse(format, false, Layout::Compact).ok()?;
        let mut out = Vec::new();
        parsed.write(&publish, publish.topic.as_ref().unwrap(), &time(), &mut out).unwrap();
        Some(out)
    };
    let mut good = 0;
    for _ in 0..20_000 {
        let (first, second) = (some(), some());
        if let (Some(one), Some(two)) = (print(&first), print(&second)) {
            good += 1;
            let together = print(&format!("{first}{second}"));
            assert_eq!(together, Some([one, two].concat()), "{first:?} and {second:?}");
        }
    }
    assert!(good > 1000, "only {good} pairs were good");
}

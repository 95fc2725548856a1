//! `tests/scenarios/offsite/alerts-email.sh` has the exchanges with a server.

use kepler_api::NewEmailAlert;

use super::settings::MAX_FIELD;
use super::{EmailSettings, compose};

fn settings(change: impl FnOnce(&mut NewEmailAlert)) -> Result<EmailSettings, &'static str> {
    let mut request = NewEmailAlert::default();
    request.to = "anna@home.test".to_owned();
    request.server = "mail.test".to_owned();
    request.password = Some("secret".to_owned());
    change(&mut request);
    EmailSettings::new(&request)
}

#[test]
fn a_server_is_a_host_and_a_port() {
    for (typed, expected) in [
        (" Mail.test\n", "smtp://mail.test:587"),
        ("mail.test:465", "smtps://mail.test:465"),
        ("smtps://mail.test/", "smtps://mail.test:465"),
        ("smtps://mail.test:2465", "smtps://mail.test:2465"),
        ("[::1]:25", "smtp://[::1]:25"),
    ] {
        assert_eq!(settings(|it| it.server = typed.to_owned()).unwrap().server(), expected);
    }
    for typed in
        ["https://mail.test", "anna:secret@mail.test", "mail.test:0", "mail.test:65536", "a b", ":25"]
    {
        assert!(settings(|it| it.server = typed.to_owned()).is_err(), "{typed}");
    }
}

#[test]
fn no_field_may_be_empty_or_overlong_or_have_a_second_line() {
    for text in [String::new(), "a".repeat(MAX_FIELD + 1), "a@home.test\r\nBcc: b@home.test".to_owned()] {
        assert!(settings(|it| it.to.clone_from(&text)).is_err(), "{text}");
        assert!(settings(|it| it.server.clone_from(&text)).is_err(), "{text}");
        assert!(settings(|it| it.from = Some(text.clone())).is_err(), "{text}");
        assert!(settings(|it| it.user = Some(text.clone())).is_err(), "{text}");
        assert!(settings(|it| it.password = Some(text.clone())).is_err(), "{text}");
    }
}

#[test]
fn the_stored_url_keeps_its_form() {
    let stored = "smtp://mail.test:587?to=anna%40home.test&from=nas%40home.test&user=nas%40home.test&password=+%C3%A4%26%2B%23";
    let added = settings(|it| {
        it.user = Some("nas@home.test".to_owned());
        it.password = Some(" ä&+#".to_owned());
    });
    assert_eq!(added.unwrap().to_url(), stored);
    let read = EmailSettings::from_url(stored).unwrap();
    assert_eq!(read.to_url(), stored);
    assert_eq!(read.hide_password("550: ä&+#"), "550:***");
    assert!(EmailSettings::from_url("https://hook.test?to=anna%40home.test").is_none());
}

#[test]
fn a_name_in_the_text_adds_no_header() {
    let settings = settings(|_| ()).unwrap();
    for line_break in ["\r\n", "\n", "\r", "\u{2028}"] {
        let message = compose(&settings, &format!("nas{line_break}Bcc: b@home.test\nBüro")).unwrap();
        let formatted = String::from_utf8(message.formatted()).unwrap();
        let (headers, _) = formatted.split_once("\r\n\r\n").unwrap();
        assert!(!headers.split(['\r', '\n']).any(|line| line.starts_with("Bcc")), "{headers}");
        assert!(headers.contains("Message-ID: <") && headers.contains("charset=utf-8"), "{headers}");
        assert_eq!(message.envelope().to().len(), 1);
    }
}

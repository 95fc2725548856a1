//! `tests/scenarios/offsite/alerts-email.sh` has the exchanges with a server.

use kepler_api::NewEmailAlert;

use super::login::{LoginError, Refusal};
use super::settings::MAX_FIELD;
use super::{EmailSettings, client_id, compose};
use crate::webhook::DeliveryFailure;

fn settings(change: impl FnOnce(&mut NewEmailAlert)) -> Result<EmailSettings, &'static str> {
    let mut request = NewEmailAlert {
        to: "anna@home.test".to_owned(),
        server: "mail.test".to_owned(),
        password: Some("secret".to_owned()),
        ..NewEmailAlert::default()
    };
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
        let text = format!("nas{line_break}Bcc: b@home.test\nBüro");
        let message = compose(&settings, &text, &text).unwrap();
        let formatted = String::from_utf8(message.formatted()).unwrap();
        let (headers, _) = formatted.split_once("\r\n\r\n").unwrap();
        assert!(!headers.split(['\r', '\n']).any(|line| line.starts_with("Bcc")), "{headers}");
        assert!(headers.contains("Message-ID: <") && headers.contains("charset=utf-8"), "{headers}");
        assert_eq!(message.envelope().to().len(), 1);
    }
}

#[test]
fn an_address_may_come_with_its_name() {
    for typed in [
        "Anna Müller <anna@home.test>",
        " \"Müller, Anna\" <anna@home.test>\n",
        "anna@home.test <anna@home.test>",
        "<anna@home.test>",
    ] {
        let named = settings(|it| {
            (it.to, it.from, it.user) = (typed.to_owned(), Some(typed.to_owned()), Some(typed.to_owned()))
        });
        assert_eq!(named.unwrap().to_url(), settings(|_| ()).unwrap().to_url(), "{typed}");
    }
    for typed in [
        "A <a@home.test>, B <b@home.test>",
        "a@home.test, B <b@home.test>",
        "Anna <>",
        "A\r\nB <b@home.test>",
    ] {
        assert!(settings(|it| it.to = typed.to_owned()).is_err(), "{typed}");
    }
}

#[test]
fn only_an_app_password_loses_its_spaces() {
    let with = |password: &str| settings(|it| it.password = Some(password.to_owned())).unwrap();
    let compact = |password| with(password).login.unwrap().password_without_spaces();
    assert_eq!(compact("abcd efgh\u{a0}ijkl mnop").as_deref(), Some("abcdefghijklmnop"));
    assert_eq!(compact("correct horse battery staple"), None);
    assert_eq!(with("abcd efgh ijkl mnop").hide_password("550 abcdefghijklmnop"), "550 ***");
}

#[test]
fn only_a_permanent_refusal_holds_the_next_login_back() {
    for (code, text, waits, words) in [
        (454, "4.7.0 Temporary authentication failure", false, "at the moment (454)"),
        (421, "4.3.2 Service not available", false, "at the moment (421)"),
        (535, "5.7.8 Bad credentials", true, "need an app password"),
        (534, "5.7.9 Application-specific password required", true, "need an app password"),
        (535, "5.7.139 Authentication unsuccessful", true, "Outlook.com, take no password"),
        (504, "5.5.4 Unrecognized authentication type", true, "refused the login (504)"),
    ] {
        let failure = DeliveryFailure::from(LoginError::Refused(Refusal::of(code, text), code));
        assert!(failure.retry_after.is_some() == waits && failure.reason.contains(words), "{failure:?}");
    }
}

#[test]
fn the_greeting_names_the_domain_of_the_sender() {
    let greeting =
        |from: &str| client_id(&settings(|it| it.from = Some(from.to_owned())).unwrap()).to_string();
    assert_eq!(greeting("nas@example.org"), "example.org");
    assert_eq!(greeting("nas@müller.example"), "xn--mller-kva.example");
}

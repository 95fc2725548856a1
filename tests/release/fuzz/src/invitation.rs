//! Parses invitations, and the messages that redeem them. The first byte of an input selects the kind.
#![no_main]

use aws_lc_rs::digest::{SHA256, digest};
use kepler_fuzz::{decode_cbor, in_bounded_memory};
use kepler_types::invitation::message::{self, Answer, Request};
use kepler_types::invitation::{Invitation, MAX_CONTACTS};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind % 4 {
        0 => check_text(&String::from_utf8_lossy(bytes)),
        1 => check_text(&with_checksum(bytes)),
        2 => check_request(bytes),
        _ => check_answer(bytes),
    }
});

fn check_text(text: &str) {
    let Ok(invitation) = in_bounded_memory(text.as_bytes(), || text.parse::<Invitation>()) else { return };
    assert!((1..=MAX_CONTACTS).contains(&invitation.contacts.len()));
    let printed = invitation.to_string();
    assert_eq!(printed.parse().as_ref(), Ok(&invitation));
    let mailed = format!("> \"{}\"\r\n", printed.to_uppercase());
    assert_eq!(mailed.parse(), Ok(invitation));
}

fn check_request(body: &[u8]) {
    let offer = in_bounded_memory(body, || message::parse_offer(body));
    let Some(request) = decode_cbor::<Request>(body) else { return };
    if body.len() <= message::MAX_REQUEST_BYTES {
        let frame = message::frame_with_offer(&request, offer.as_ref());
        assert_eq!(message::parse(&frame[2..]), Some(request));
        assert_eq!(message::parse_offer(&frame[2..]), offer);
    }
}

fn check_answer(body: &[u8]) {
    if let Some(Answer::Refused(refusal)) = decode_cbor(body) {
        assert!(!refusal.to_string().contains(char::is_control));
    }
}

/// The text of an invitation that has these bytes as its CBOR.
fn with_checksum(body: &[u8]) -> String {
    const DIGITS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let bytes = [body, &digest(&SHA256, body).as_ref()[..4]].concat();
    let mut text = "kepler1".to_owned();
    for bit in (0..bytes.len() * 8).step_by(5) {
        let next = bytes.get(bit / 8 + 1).copied().unwrap_or(0);
        let pair = u16::from_be_bytes([bytes[bit / 8], next]);
        text.push(DIGITS[usize::from((pair >> (11 - bit % 8)) & 31)].into());
    }
    text
}

use kepler_types::access::{KeyKind, RANDOM};

use super::*;

fn provider(id: u64, issuer: &str) -> Provider {
    Provider { id, issuer: issuer.to_owned(), client_id: format!("client-{id}"), sealed_secret: Vec::new() }
}

fn connector(device: u8, epoch: u64) -> Connector {
    Connector { device: KeyId::new(KeyKind::Key, [device; RANDOM]), epoch }
}

fn ticket(connector: Option<Connector>) -> Ticket {
    Ticket {
        provider: 1,
        redirect_url: String::new(),
        state: "state".to_owned(),
        nonce: String::new(),
        verifier: String::new(),
        issued_at: UnixMillis(1_000),
        connector,
        needs_fresh_login: false,
    }
}

#[test]
fn a_login_from_before_the_visit_is_stale_only_if_a_fresh_one_was_asked_for() {
    let mut ticket = Ticket { issued_at: UnixMillis(100_000), ..ticket(None) };
    assert!(!ticket.is_stale_login(UnixMillis(0)));
    ticket.needs_fresh_login = true;
    assert_eq!(
        [39_000, 40_000, 200_000].map(|at| ticket.is_stale_login(UnixMillis(at))),
        [true, false, false]
    );
}

#[test]
fn only_the_same_issuer_keeps_the_id_of_a_provider() {
    let new = || provider(2, "https://a.example");
    assert_eq!(new().replacing(Some(provider(1, "https://a.example"))), Provider { id: 1, ..new() });
    assert_eq!(new().replacing(Some(provider(1, "https://b.example"))), new());
    assert_eq!(new().replacing(Some(provider(1, "https://a.example/"))), Provider { id: 1, ..new() });
    assert_eq!(new().replacing(None), new());
}

#[test]
fn a_ticket_works_for_ten_minutes_with_its_state_and_its_provider() {
    let check = |id, state, now| ticket(None).check(&provider(id, ""), state, None, UnixMillis(now));
    assert_eq!(check(1, "state", 600_999), Ok(()));
    assert_eq!(check(1, "state", 0), Ok(()), "another node's clock may be behind");
    assert_eq!(check(1, "state", 601_000), Err(TicketRefusal::Expired));
    assert_eq!(check(1, "other", 1_000), Err(TicketRefusal::OtherSignIn));
    assert_eq!(check(2, "state", 1_000), Err(TicketRefusal::Outdated));
}

#[test]
fn a_ticket_connects_only_on_the_device_and_in_the_epoch_of_the_password() {
    let check = |issued: Option<Connector>, caller: Option<Connector>| {
        ticket(issued).check(&provider(1, ""), "state", caller.as_ref(), UnixMillis(1_000))
    };
    let own = || Some(connector(1, 5));
    assert_eq!(check(own(), own()), Ok(()));
    assert_eq!(check(None, own()), Err(TicketRefusal::OtherSignIn));
    assert_eq!(check(own(), None), Err(TicketRefusal::OtherSignIn));
    assert_eq!(check(own(), Some(connector(2, 5))), Err(TicketRefusal::OtherSignIn));
    assert_eq!(check(own(), Some(connector(1, 6))), Err(TicketRefusal::Outdated));
}

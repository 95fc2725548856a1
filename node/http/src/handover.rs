//! `/v1/handover`: keeps the web UI signed in when it fails over to another node.
//!
//! Each node is a separate origin with separate browser storage, so the token has to travel in the URL. The page keeps a
//! fresh ticket while its node is up and redeems it on the next node. Neither call needs to authenticate the client: it gets
//! back only the token that it put in, and that token is checked when it is used.

use kepler_api as api;
use kepler_api::endpoint::{GetHandover, RedeemHandover};
use kepler_base::clock::wall_clock;
use warp::http::header;

use crate::Call;
use crate::access::{bearer, unauthorized};
use crate::error::Failure;
use crate::ticket::TICKET_LIFETIME;

pub(crate) async fn issue(call: Call, _: GetHandover) -> Result<api::Handover, Failure> {
    let token = call.headers.get(header::AUTHORIZATION).and_then(|value| bearer(value.as_bytes()));
    let token =
        token.ok_or_else(|| unauthorized("this call needs the header Authorization: Bearer TOKEN"))?;
    let ticket = call.shared.config.access.tickets().seal(wall_clock(), token);
    let ticket =
        ticket.ok_or_else(|| Failure::internal(anyhow::anyhow!("cannot generate the ticket secret")))?;
    Ok(api::Handover { ticket, expires_in_secs: TICKET_LIFETIME.as_secs() })
}

pub(crate) async fn redeem(
    call: Call,
    _: RedeemHandover,
    handover: api::Handover,
) -> Result<api::HandedOver, Failure> {
    let token = call.shared.config.access.tickets().unseal(wall_clock(), &handover.ticket);
    let token = token.ok_or_else(|| unauthorized("the handover ticket is invalid or has expired"))?;
    Ok(api::HandedOver { token })
}

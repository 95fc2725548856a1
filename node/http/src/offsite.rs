//! Handlers for backups and alerts.

use kepler_api::BackupRequest;
use warp::http::Method;
use warp::reply::Response;

use crate::error::Failure;
use crate::{Call, json, json_lines, no_content};

/// The most bytes of a request's JSON.
const MAX_JSON: usize = 16 << 10;

/// `GET` and `POST /v1/backups`
pub(crate) async fn backups(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    if call.method != Method::POST {
        return json(&call.services.backups().await?);
    }
    let new = call
        .json(MAX_JSON, r#"{"name": "usb", "target": "nas:/mnt/usb", "secrets": {"password": "..."}}"#)
        .await?;
    json(&call.services.add_backup(new).await?)
}

/// `POST` and `DELETE /v1/backups/{name}`
pub(crate) async fn backup(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    if call.method == Method::DELETE {
        call.services.remove_backup(call.rest).await?;
        return Ok(no_content());
    }
    let BackupRequest { task } = call.json(MAX_JSON, r#"{"task": "run"}"#).await?;
    json(&call.services.request_backup(call.rest, task).await?)
}

/// `POST /v1/backup-restore`
pub(crate) async fn restore(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let request =
        call.json(MAX_JSON, r#"{"target": "nas:/mnt/usb", "secrets": {"password": "..."}}"#).await?;
    Ok(json_lines(call.services.restore_backup(request).await?))
}

/// `GET` and `POST /v1/alerts`
pub(crate) async fn alerts(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    if call.method != Method::POST {
        return json(&call.services.alerts().await?);
    }
    let new = call.json(MAX_JSON, r#"{"url": "https://ntfy.example.org/topic"}"#).await?;
    json(&call.services.add_alert(new).await?)
}

/// `POST` and `DELETE /v1/alerts/{id}`
pub(crate) async fn alert(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    match call.method {
        Method::DELETE => call.services.remove_alert(call.rest).await?,
        _ => call.services.test_alert(call.rest).await?,
    }
    Ok(no_content())
}

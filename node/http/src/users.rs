//! Handlers for users, their passwords, and the names behind key ids.

use kepler_api as api;
use kepler_service::PasswordError;
use kepler_types::access::{KeyId, UserName};
use warp::http::Method;
use warp::reply::Response;

use crate::error::Failure;
use crate::keys::MAX_JSON;
use crate::signins::MAX_PUBLIC_JSON;
use crate::{Call, json, no_content, url};

/// `GET` and `POST /v1/users`
pub(crate) async fn users(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    if call.method != Method::POST {
        return json(&call.services.users().await?);
    }
    let new = call.json(MAX_JSON, r#"{"name": "anna"}"#).await?;
    json(&call.services.add_user(new).await?)
}

/// `PATCH` and `DELETE /v1/users/{name}`
pub(crate) async fn user(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let name = url::decode(&call.rest)?.as_str().parse::<UserName>();
    let name = name.map_err(|error| Failure::bad_parameter(error.to_string()))?;
    if call.method == Method::DELETE {
        call.services.remove_user(&name).await?;
        return Ok(no_content());
    }
    let change = call.json(MAX_JSON, r#"{"grants": [{"right": "read", "on": "Films/"}]}"#).await?;
    json(&call.services.change_user(&name, change).await?)
}

/// `POST /v1/welcomes`
pub(crate) async fn welcome(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let api::NewWelcome { user } = call.json(MAX_JSON, r#"{"user": "anna"}"#).await?;
    json(&call.services.welcome(&user).await?)
}

/// `POST /v1/sessions`
pub(crate) async fn sign_in(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let new = call.json(MAX_PUBLIC_JSON, r#"{"user": "anna", "password": "...", "device": "phone"}"#).await?;
    json(&api::Token {
        token: call.shared.services.keys.sign_in(new, call.arrival.client, call.arrival.is_at_home).await?,
    })
}

/// `POST /v1/password`
pub(crate) async fn password(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let change = call.json(MAX_JSON, r#"{"current": "...", "new": "..."}"#).await?;
    match call.services.change_password(change).await {
        Ok(()) => Ok(no_content()),
        // 401 would say that the device is signed out.
        Err(PasswordError::Wrong) => {
            Err(Failure::forbidden("the current password is wrong").of_kind("wrong-password"))
        }
        Err(error) => Err(error.into()),
    }
}

/// `GET /v1/authors`
pub(crate) async fn authors(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["ids"])?;
    // `root` and `anyone` are names already.
    let ids: Vec<KeyId> =
        query.get("ids").unwrap_or_default().split(',').filter_map(|id| id.parse().ok()).collect();
    if ids.len() > api::MAX_AUTHORS {
        return Err(Failure::bad_parameter(format!("ask for at most {} ids at a time", api::MAX_AUTHORS)));
    }
    json(&call.services.authors(ids).await?)
}

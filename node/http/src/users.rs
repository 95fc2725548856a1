//! Handlers for users, their passwords, and the names behind key ids.

use kepler_api as api;
use kepler_api::endpoint::{
    AddUser, ChangePassword, ChangeUser, ConfirmPassword, CreateSession, CreateWelcome, ListAuthors,
    ListUsers, RemoveUser, SignOut,
};
use kepler_service::{DeletedFolders, PasswordError};
use kepler_types::access::KeyId;

use crate::error::Failure;
use crate::guard::Arrival;
use crate::{Call, code_refusals};

pub(crate) async fn list(call: Call, _: ListUsers) -> Result<api::Users, Failure> {
    Ok(call.services.operator().await?.users().await?)
}

pub(crate) async fn add(call: Call, _: AddUser, new: api::NewUser) -> Result<api::Welcome, Failure> {
    Ok(call.services.add_user(new).await?)
}

pub(crate) async fn change(
    call: Call,
    params: ChangeUser,
    change: api::UserChange,
) -> Result<api::UserInfo, Failure> {
    let deleted = if params.keep_deleted { DeletedFolders::Keep } else { DeletedFolders::Leave };
    Ok(call.services.change_user(&params.name, change, deleted).await?)
}

pub(crate) async fn remove(call: Call, params: RemoveUser) -> Result<(), Failure> {
    Ok(call.services.operator().await?.remove_user(&params.name).await?)
}

pub(crate) async fn welcome(
    call: Call,
    _: CreateWelcome,
    new: api::NewWelcome,
) -> Result<api::Welcome, Failure> {
    Ok(call.services.operator().await?.welcome(&new.user).await?)
}

pub(crate) async fn sign_in(
    call: Call,
    _: CreateSession,
    new: api::NewSession,
) -> Result<api::Token, Failure> {
    create_session(call, new, None).await
}

pub(crate) async fn create_session(
    call: Call,
    new: api::NewSession,
    otp: Option<String>,
) -> Result<api::Token, Failure> {
    let Arrival { client, is_at_home, is_by_local_name, .. } = call.arrival;
    let token =
        call.shared.services.keys.sessions.sign_in(new, otp, client, is_at_home, is_by_local_name).await?;
    Ok(api::Token { token })
}

pub(crate) async fn sign_out(call: Call, _: SignOut, request: api::SignOutRequest) -> Result<(), Failure> {
    Ok(call.services.sign_out(request).await?)
}

pub(crate) async fn password(
    call: Call,
    _: ChangePassword,
    change: api::PasswordChange,
) -> Result<(), Failure> {
    call.services.change_password(change).await.map_err(refuse_password)
}

pub(crate) async fn confirm_password(
    call: Call,
    _: ConfirmPassword,
    typed: api::PasswordConfirmation,
) -> Result<(), Failure> {
    call.services.confirm_password(&typed.password).await.map_err(refuse_password)
}

pub(crate) fn refuse_password(error: PasswordError) -> Failure {
    match error {
        // 401 would say that the device is signed out.
        PasswordError::Wrong => Failure::forbidden("the current password is wrong").of_kind("wrong-password"),
        PasswordError::SecondFactor(error) => code_refusals::failure(&error, |why| Failure::forbidden(why)),
        other => other.into(),
    }
}

pub(crate) async fn authors(call: Call, params: ListAuthors) -> Result<api::Authors, Failure> {
    // `root` and `anyone` are names already.
    let ids: Vec<KeyId> = params.ids.iter().filter_map(|id| id.parse().ok()).collect();
    if ids.len() > api::MAX_AUTHORS {
        return Err(Failure::bad_parameter(format!("ask for at most {} ids at a time", api::MAX_AUTHORS)));
    }
    Ok(call.services.authors(ids).await?)
}

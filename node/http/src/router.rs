//! Lists the handler of every operation, and passes each request to the filter that [`Resource`] selects.

use std::collections::HashMap;
use std::sync::LazyLock;

use anyhow::anyhow;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use kepler_api::endpoint::GetOpenApi;
use warp::filters::BoxedFilter;
use warp::http::request::Parts;
use warp::http::{Method, Request};
use warp::reply::Response;

use crate::error::Failure;
use crate::filter::{Handler, handle, handle_json, page};
use crate::routes::Resource;
use crate::{
    AuthenticatedRequest, Call, answer, archives, assets, changes, chunks, cluster, files, folders, handover,
    history, https, invitations, keys, multipart, offsite, oidc, openapi, pages, quotas, recent_files,
    recipes, records, search, second_factors, shares, sharing, signins, sizes, sync, thumbnails, uploads,
    users,
};

/// The handler of each operation. The type of a handler's second argument says which operation it serves.
pub(crate) static HANDLERS: LazyLock<Vec<Handler>> = LazyLock::new(|| {
    vec![
        handle(files::list),
        handle(files::get),
        handle(files::put),
        handle(files::patch),
        handle(files::delete),
        handle(files::stat),
        handle(files::earlier),
        handle_json(files::link),
        handle(multipart::post),
        handle(pages::put),
        handle(changes::get),
        handle(search::get),
        handle(recent_files::list),
        handle(sizes::get),
        handle(thumbnails::get),
        handle(archives::get),
        handle_json(archives::link),
        handle(chunks::get),
        handle(chunks::find_file),
        handle(chunks::ipfs),
        handle_json(recipes::copy),
        handle_json(recipes::rename),
        handle_json(recipes::compose),
        handle_json(folders::create),
        handle_json(folders::rename),
        handle_json(folders::copy),
        handle(folders::delete),
        handle(uploads::list),
        handle_json(uploads::create),
        handle(uploads::get),
        handle(uploads::put_part),
        handle_json(uploads::complete),
        handle(uploads::abort),
        handle(history::versions),
        handle(history::trash),
        handle_json(history::restore),
        handle(history::policy),
        handle_json(history::set_policy),
        handle(history::remove_policy),
        handle(history::usage),
        handle(history::snapshots),
        handle_json(history::create_snapshot),
        handle(history::delete_snapshot),
        handle_json(history::purge),
        handle(history::mass_deletions),
        handle(history::folder_moves),
        handle(sync::fate),
        handle_json(sync::approve),
        handle_json(sync::approved),
        handle(sync::list),
        handle(keys::me),
        handle(keys::list),
        handle_json(keys::create),
        handle_json(keys::create_credentials),
        handle(keys::revoke),
        handle(keys::preview_reset),
        handle_json(keys::reset),
        handle_json(shares::create),
        handle(shares::get),
        handle_json(shares::change),
        handle(shares::linked_names),
        handle(shares::ended),
        handle(keys::login_certificate),
        handle(keys::login),
        handle_json(signins::unlock),
        handle_json(signins::create),
        handle_json(signins::redeem),
        handle(signins::cancel),
        handle(signins::setup_state),
        handle(signins::create_setup_code),
        handle(handover::issue),
        handle_json(handover::redeem),
        handle(users::list),
        handle_json(users::add),
        handle_json(users::change),
        handle(users::remove),
        handle_json(users::welcome),
        handle_json(users::sign_in),
        handle_json(users::sign_out),
        handle(sharing::list),
        handle(sharing::get),
        handle_json(sharing::change),
        handle_json(users::password),
        handle_json(users::confirm_password),
        handle(users::authors),
        handle_json(second_factors::sign_in),
        handle(second_factors::list),
        handle(second_factors::seed),
        handle_json(second_factors::enable),
        handle_json(second_factors::disable),
        handle(second_factors::remove),
        handle(oidc::get),
        handle_json(oidc::set),
        handle(oidc::remove),
        handle(oidc::offer),
        handle(oidc::begin_sign_in),
        handle_json(oidc::sign_in),
        handle_json(oidc::begin_connection),
        handle_json(oidc::connect),
        handle(oidc::disconnect),
        handle(quotas::list),
        handle_json(quotas::set),
        handle(quotas::remove),
        handle(cluster::healthz),
        handle(cluster::readyz),
        handle(cluster::metrics),
        handle(describe_api),
        handle(cluster::cluster),
        handle(cluster::address),
        handle(cluster::ring),
        handle(cluster::status),
        handle(cluster::health),
        handle(cluster::summary),
        handle(cluster::tasks),
        handle(cluster::recent),
        handle(cluster::events),
        handle(cluster::locate),
        handle(cluster::verify),
        handle_json(cluster::scrub),
        handle_json(cluster::repair),
        handle(cluster::disks),
        handle_json(cluster::change_disk),
        handle(cluster::member_disks),
        handle_json(cluster::change_member_disk),
        handle(cluster::leave),
        handle(cluster::forget),
        handle(cluster::cancel_forget),
        handle_json(cluster::lock_out),
        handle(cluster::plan_release),
        handle(cluster::release),
        handle(cluster::redundancy),
        handle_json(cluster::set_redundancy),
        handle_json(invitations::create),
        handle(invitations::revoke),
        handle(https::get),
        handle_json(https::enable).checked_by(https::check_reachable),
        handle(https::renew),
        handle(https::disable),
        handle_json(https::follow),
        handle(https::unfollow),
        handle(records::discard),
        handle_json(offsite::check_target),
        handle_json(offsite::check_backup),
        handle_json(offsite::snapshots),
        handle_json(offsite::snapshot_folder),
        handle_json(offsite::restore_snapshot),
        handle(offsite::backups),
        handle_json(offsite::add_backup),
        handle_json(offsite::queue_task),
        handle_json(offsite::change_backup),
        handle(offsite::cancel_tasks),
        handle(offsite::remove_backup),
        handle_json(offsite::restore),
        handle(offsite::alerts),
        handle_json(offsite::add_alert),
        handle_json(offsite::add_email_alert),
        handle(offsite::test_alert),
        handle(offsite::remove_alert),
        handle(offsite::mute_key),
        handle(offsite::unmute_key),
    ]
});

type Filter = BoxedFilter<(Response,)>;

/// The filter of each operation, by its id.
static FILTERS: LazyLock<HashMap<&str, Filter>> =
    LazyLock::new(|| HANDLERS.iter().map(|handler| (handler.operation.id, handler.filter())).collect());

static PAGE: LazyLock<Filter> = LazyLock::new(|| page(assets::index));
static ASSET: LazyLock<Filter> = LazyLock::new(|| page(assets::asset));

/// Answers a request to the HTTP API or the web UI.
pub fn respond(asked: AuthenticatedRequest, mut head: Parts, body: Incoming) -> BoxFuture<'static, Response> {
    let filter = match select(asked.resource, &head) {
        Ok(filter) => filter.clone(),
        Err(failure) => return std::future::ready(failure.into_response()).boxed(),
    };
    head.extensions.insert(asked);
    let answer = TowerToHyperService::new(warp::service(filter)).call(Request::from_parts(head, body));
    async move { answer.await.unwrap_or_else(|never| match never {}) }.boxed()
}

async fn describe_api(_: Call, _: GetOpenApi) -> Result<Response, Failure> {
    answer::json(&openapi::document(&HANDLERS))
}

fn select(resource: Option<Resource>, head: &Parts) -> Result<&'static Filter, Failure> {
    let is_read = matches!(head.method, Method::GET | Method::HEAD);
    match resource {
        None => Err(Failure::not_found("no such path: GET / lists the routes")),
        Some(Resource::Page) if is_read => Ok(&PAGE),
        Some(Resource::Asset) if is_read => Ok(&ASSET),
        Some(Resource::Page | Resource::Asset) => Err(Failure::method_not_allowed("GET, HEAD")),
        Some(Resource::Api(path)) => {
            let id = path.operation(&head.method, head.uri.path())?.id;
            FILTERS.get(id).ok_or_else(|| Failure::internal(anyhow!("the operation {id} has no handler")))
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_api::endpoint::OPERATIONS;

    use super::*;

    #[test]
    fn every_operation_has_exactly_one_handler() {
        let mut declared: Vec<&str> = OPERATIONS.iter().map(|operation| operation.id).collect();
        let mut handled: Vec<&str> = HANDLERS.iter().map(|handler| handler.operation.id).collect();
        declared.sort_unstable();
        handled.sort_unstable();
        assert_eq!(handled, declared);
    }
}

//! `GET /v1/openapi.json`: the API for machines, in OpenAPI 3.1. Its shapes are those of the types that requests are parsed
//! into and answers written from; that it has every call with its parameters is tested against the calls themselves.

use kepler_api as api;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};
use warp::reply::Response;

use crate::access::{ARCHIVE_PARAMETERS, THUMBNAIL_PARAMETERS};
use crate::cluster::Lagged;
use crate::error::{Failure, PROBLEM_JSON};
use crate::files::RawLink;
use crate::multipart::Uploaded;
use crate::routes::Route;
use crate::{Call, json as answer};

/// What a body is.
enum Content {
    Nothing,
    /// Of this type, and this schema.
    Typed(&'static str, Value),
}

/// A call: its path and method, the parameters and headers that it takes, what is sent, and what comes.
struct Operation(Route, &'static str, &'static str, &'static [&'static str], Content, Content);

const WRITE: &[&str] = &["durability", "If-Match", "If-None-Match"];

/// What parameters and headers mean. Headers begin with a capital letter.
const PARAMETERS: &[(&str, &str)] = &[
    ("after", "continue after this name: `next` from the previous page"),
    ("all", "1: query all members"),
    ("as_of", "a snapshot's name, or a time such as 2026-03-01T12:00:00Z or 2h ago"),
    ("at", "byte offset to write at; appends if omitted"),
    ("cancel", "1: cancel the leave"),
    ("cid", "the CID that the file is expected to have; if it does, the response may be cached for good"),
    ("cursor", "`cursor` from the previous answer of the same node"),
    ("delimiter", "group names by their prefix up to this delimiter"),
    ("depth", "also report subfolders down to this depth"),
    ("download", "1: send as an attachment"),
    ("durability", "durability level of the write: fast, quorum or all"),
    ("fewer_copies", "1: leave even if some chunks lose a replica"),
    ("file", "a file whose manifest has this node; then the permission to read that file is enough"),
    ("folder", "a folder with its slash; the whole store if omitted"),
    ("follow", "1: include the versions that the file had under earlier names"),
    ("format", "raw"),
    ("ids", "up to 100 key ids, separated by commas"),
    ("if_down", "also show the placement if this node were down"),
    ("limit", "names per page, 1 to 1000"),
    ("lost", "1: accept the loss of data that only these members held"),
    ("name", "the snapshot's name"),
    ("offset", "a byte of the file that this manifest node covers; 0 if omitted"),
    ("plan", "`plan` from the answer to GET; required"),
    ("prefix", "list only names with this prefix"),
    ("q", "the words to search for"),
    ("secs", "seconds of history, 1 to 3600"),
    ("selection", "the selected names, as POST /v1/archives encodes them"),
    ("size", "of a file: its new length in bytes; of a thumbnail: small or large"),
    ("ticket", "ticket from a link, instead of a token"),
    ("to", "also show what a change to this redundancy would do: copies, 2+1, 4+2 or 8+3"),
    ("version", "a version: its ETag without the quotes"),
    ("wait", "seconds to wait for a change, at most 55"),
    ("Content-Type", "the MIME type to store"),
    ("If-Match", "the ETag that the file must have"),
    ("If-None-Match", "*: the file must not exist; or the ETag that the client has cached"),
    ("Kepler-Attributes", "attributes to store with the file, encoded like a query string"),
    ("Kepler-Client", "any text; required for requests that change data, unless Origin is this node"),
    ("Range", "bytes=FIRST-LAST"),
];

/// `GET /v1/openapi.json`
pub(crate) async fn get(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    answer(&document())
}

fn document() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let problem = typed::<api::Problem>(&mut schemas, PROBLEM_JSON);
    let mut paths = Map::new();
    for Operation(route, method, path, takes, body, gives) in operations(&mut schemas) {
        let path = if path.is_empty() { route.pattern() } else { path };
        let in_path = path.split('{').skip(1).filter_map(|rest| rest.split_once('}')).map(|(name, _)| {
            json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } })
        });
        let parameters = takes.iter().map(|name| {
            let what = PARAMETERS.iter().find(|(known, _)| known == name).map(|(_, what)| what);
            let place = if name.starts_with(char::is_uppercase) { "header" } else { "query" };
            json!({ "name": name, "in": place, "description": what, "schema": { "type": "string" } })
        });
        let parameters: Vec<Value> = in_path.chain(parameters).collect();
        let mut operation = json!({
            "summary": route.what(),
            "parameters": parameters,
            "responses": { "2XX": response("done", &gives), "default": response("why not", &problem) },
        });
        if let Content::Typed(kind, schema) = body {
            operation["requestBody"] = json!({ "required": true, "content": { kind: { "schema": schema } } });
        }
        let path = paths.entry(path).or_insert_with(|| json!({}));
        path[method] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "KeplerFS",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Any node answers any request. docs/reference/API.md describes the guarantees.",
        },
        "security": [{}, { "token": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

fn response(what: &str, content: &Content) -> Value {
    match content {
        Content::Nothing => json!({ "description": what }),
        Content::Typed(kind, schema) => {
            json!({ "description": what, "content": { *kind: { "schema": schema } } })
        }
    }
}

fn typed<T: JsonSchema>(schemas: &mut SchemaGenerator, kind: &'static str) -> Content {
    Content::Typed(kind, schemas.subschema_for::<T>().to_value())
}

fn of<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Content {
    typed::<T>(schemas, "application/json")
}

/// JSON, a line each.
fn lines<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Content {
    typed::<T>(schemas, "application/jsonl")
}

fn events(schemas: &mut SchemaGenerator) -> Content {
    let kinds = [schemas.subschema_for::<api::Event>(), schemas.subschema_for::<Lagged>()];
    Content::Typed("text/event-stream", json!({ "oneOf": kinds }))
}

fn bytes() -> Content {
    Content::Typed("application/octet-stream", json!({}))
}

fn text() -> Content {
    Content::Typed("text/plain", json!({ "type": "string" }))
}

/// All calls but those that are for browsers.
fn operations(s: &mut SchemaGenerator) -> Vec<Operation> {
    use Content::Nothing;
    let form = json!({ "type": "object", "additionalProperties": { "type": "string", "format": "binary" } });
    let read = &["version", "as_of", "download", "ticket", "Range", "If-Match", "If-None-Match"];
    let put = &["durability", "Content-Type", "Kepler-Attributes", "If-Match", "If-None-Match"];
    vec![
        Operation(Route::Healthz, "get", "", &[], Nothing, text()),
        Operation(Route::Readyz, "get", "", &[], Nothing, text()),
        Operation(Route::Metrics, "get", "", &[], Nothing, text()),
        Operation(Route::OpenApi, "get", "", &[], Nothing, of::<Value>(s)),
        Operation(
            Route::Files,
            "get",
            "",
            &["prefix", "delimiter", "after", "limit", "as_of"],
            Nothing,
            of::<api::Listing>(s),
        ),
        Operation(
            Route::Files,
            "post",
            "",
            &["durability", "prefix"],
            Content::Typed("multipart/form-data", form),
            of::<Uploaded>(s),
        ),
        Operation(Route::File, "get", "", read, Nothing, bytes()),
        Operation(Route::File, "put", "", put, bytes(), of::<api::Receipt>(s)),
        Operation(
            Route::File,
            "patch",
            "",
            &["at", "size", "durability", "Kepler-Attributes", "If-Match", "If-None-Match"],
            bytes(),
            of::<api::Receipt>(s),
        ),
        Operation(Route::File, "delete", "", &["version", "durability", "If-Match"], Nothing, Nothing),
        Operation(Route::Copy, "post", "", WRITE, of::<api::CopyRequest>(s), of::<api::Receipt>(s)),
        Operation(Route::Move, "post", "", WRITE, of::<api::CopyRequest>(s), of::<api::Receipt>(s)),
        Operation(
            Route::Compose,
            "post",
            "",
            &["If-Match", "If-None-Match"],
            of::<api::ComposeRequest>(s),
            of::<api::Receipt>(s),
        ),
        Operation(
            Route::Folders,
            "post",
            "",
            &["If-Match", "If-None-Match"],
            of::<api::NewFolder>(s),
            of::<api::Receipt>(s),
        ),
        Operation(
            Route::MoveFolder,
            "post",
            "",
            &[],
            of::<api::FolderRequest>(s),
            lines::<api::FolderLine>(s),
        ),
        Operation(
            Route::CopyFolder,
            "post",
            "",
            &[],
            of::<api::FolderRequest>(s),
            lines::<api::FolderLine>(s),
        ),
        Operation(Route::Folder, "delete", "", &[], Nothing, lines::<api::FolderLine>(s)),
        Operation(Route::Uploads, "get", "", &[], Nothing, of::<api::Uploads>(s)),
        Operation(Route::Uploads, "post", "", &[], of::<api::NewUpload>(s), of::<api::Upload>(s)),
        Operation(Route::Upload, "get", "", &[], Nothing, of::<api::Upload>(s)),
        Operation(Route::Upload, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Upload, "put", "/v1/uploads/{id}/{part}", &[], bytes(), of::<api::UploadPart>(s)),
        Operation(
            Route::Upload,
            "post",
            "/v1/uploads/{id}/complete",
            WRITE,
            of::<api::CompleteRequest>(s),
            of::<api::Receipt>(s),
        ),
        Operation(Route::Links, "post", "", &[], of::<RawLink>(s), of::<api::Link>(s)),
        Operation(
            Route::Archive,
            "get",
            "",
            &ARCHIVE_PARAMETERS,
            Nothing,
            Content::Typed("application/zip", json!({})),
        ),
        Operation(Route::Archives, "post", "", &[], of::<api::NewArchive>(s), of::<api::ArchiveLink>(s)),
        Operation(
            Route::Thumbnail,
            "get",
            "",
            &THUMBNAIL_PARAMETERS,
            Nothing,
            Content::Typed("image/jpeg", json!({})),
        ),
        Operation(
            Route::Search,
            "get",
            "",
            &["q", "prefix", "after", "limit"],
            Nothing,
            of::<api::Listing>(s),
        ),
        Operation(
            Route::Changes,
            "get",
            "",
            &["prefix", "cursor", "wait", "limit"],
            Nothing,
            of::<api::Changes>(s),
        ),
        Operation(Route::SignIns, "post", "", &[], of::<api::NewSignIn>(s), of::<api::CreatedSignIn>(s)),
        Operation(Route::RedeemSignIn, "post", "", &[], of::<api::RedeemSignIn>(s), of::<api::Token>(s)),
        Operation(Route::SignIn, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Unlock, "post", "", &[], of::<api::Unlock>(s), of::<api::Token>(s)),
        Operation(Route::Handover, "get", "", &[], Nothing, of::<api::Handover>(s)),
        Operation(Route::Handover, "post", "", &[], of::<api::Handover>(s), of::<api::HandedOver>(s)),
        Operation(Route::Stat, "get", "", &[], Nothing, of::<api::Stat>(s)),
        Operation(Route::Earlier, "get", "", &[], Nothing, of::<api::Earlier>(s)),
        Operation(Route::Versions, "get", "", &["after", "limit", "follow"], Nothing, of::<api::Versions>(s)),
        Operation(
            Route::Trash,
            "get",
            "",
            &["prefix", "delimiter", "after", "limit"],
            Nothing,
            of::<api::Trash>(s),
        ),
        Operation(
            Route::Restore,
            "post",
            "",
            &[],
            of::<api::RestoreRequest>(s),
            lines::<api::RestoreLine>(s),
        ),
        Operation(Route::History, "get", "", &["folder", "as_of"], Nothing, of::<api::FolderHistory>(s)),
        Operation(
            Route::History,
            "put",
            "",
            &["folder"],
            of::<api::NewPolicy>(s),
            of::<api::FolderHistory>(s),
        ),
        Operation(Route::History, "delete", "", &["folder"], Nothing, Nothing),
        Operation(Route::HistoryUsage, "get", "", &["folder", "depth"], Nothing, of::<api::HistoryUsages>(s)),
        Operation(Route::Snapshots, "get", "", &["folder"], Nothing, of::<api::Snapshots>(s)),
        Operation(Route::Snapshots, "post", "", &[], of::<api::NewSnapshot>(s), of::<api::SnapshotInfo>(s)),
        Operation(Route::Snapshots, "delete", "", &["folder", "name"], Nothing, Nothing),
        Operation(Route::Purge, "post", "", &[], of::<api::PurgeRequest>(s), lines::<api::FolderLine>(s)),
        Operation(Route::Chunk, "get", "", &["file", "version", "offset"], Nothing, bytes()),
        Operation(Route::Ipfs, "get", "", &["format"], Nothing, bytes()),
        Operation(Route::Cluster, "get", "", &[], Nothing, of::<api::Cluster>(s)),
        Operation(Route::Ring, "get", "", &[], Nothing, of::<api::RingDump>(s)),
        Operation(Route::Status, "get", "", &[], Nothing, of::<api::NodeStatus>(s)),
        Operation(Route::Recent, "get", "", &["all", "secs"], Nothing, of::<api::Recent>(s)),
        Operation(Route::Events, "get", "", &[], Nothing, events(s)),
        Operation(Route::Health, "get", "", &[], Nothing, of::<api::Health>(s)),
        Operation(Route::Tasks, "get", "", &[], Nothing, of::<api::Tasks>(s)),
        Operation(Route::Locate, "get", "", &["if_down"], Nothing, of::<api::Located>(s)),
        Operation(Route::Verify, "get", "", &["all"], Nothing, lines::<api::VerifyLine>(s)),
        Operation(Route::Scrub, "post", "", &[], of::<api::ScrubRequest>(s), of::<api::Accepted>(s)),
        Operation(Route::Repair, "post", "", &[], of::<api::RepairRequest>(s), of::<api::Accepted>(s)),
        Operation(Route::Disks, "get", "", &[], Nothing, of::<api::NodeDisks>(s)),
        Operation(Route::Disks, "post", "", &[], of::<api::DiskRequest>(s), of::<api::NodeDisks>(s)),
        Operation(Route::Leave, "post", "", &["cancel", "fewer_copies"], Nothing, of::<api::Accepted>(s)),
        Operation(Route::Forget, "post", "", &["lost"], Nothing, of::<api::Accepted>(s)),
        Operation(Route::Release, "get", "", &[], Nothing, of::<api::Release>(s)),
        Operation(Route::Release, "post", "", &["plan"], Nothing, of::<api::Release>(s)),
        Operation(Route::Redundancy, "get", "", &["to"], Nothing, of::<api::RedundancyStatus>(s)),
        Operation(
            Route::Redundancy,
            "put",
            "",
            &[],
            of::<api::NewRedundancy>(s),
            of::<api::RedundancyStatus>(s),
        ),
        Operation(
            Route::Invitations,
            "post",
            "",
            &[],
            of::<api::NewInvitation>(s),
            of::<api::CreatedInvitation>(s),
        ),
        Operation(Route::Invitations, "delete", "", &[], Nothing, of::<api::RevokedInvitations>(s)),
        Operation(Route::Me, "get", "", &[], Nothing, of::<api::Me>(s)),
        Operation(Route::Keys, "get", "", &["after"], Nothing, of::<api::Keys>(s)),
        Operation(Route::Keys, "post", "", &[], of::<api::NewKey>(s), of::<api::CreatedKey>(s)),
        Operation(Route::Key, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Quotas, "get", "", &[], Nothing, of::<api::Quotas>(s)),
        Operation(Route::Quota, "put", "", &[], of::<api::NewQuota>(s), Nothing),
        Operation(Route::Quota, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Backups, "get", "", &[], Nothing, of::<api::Backups>(s)),
        Operation(Route::Backups, "post", "", &[], of::<api::NewBackup>(s), of::<api::BackupInfo>(s)),
        Operation(Route::Backup, "post", "", &[], of::<api::BackupRequest>(s), of::<api::BackupInfo>(s)),
        Operation(Route::Backup, "delete", "", &[], Nothing, Nothing),
        Operation(
            Route::BackupRestore,
            "post",
            "",
            &[],
            of::<api::BackupRestore>(s),
            lines::<api::BackupRestoreLine>(s),
        ),
        Operation(Route::Alerts, "get", "", &[], Nothing, of::<api::Alerts>(s)),
        Operation(Route::Alerts, "post", "", &[], of::<api::NewAlert>(s), of::<api::AlertInfo>(s)),
        Operation(Route::Alert, "post", "", &[], Nothing, Nothing),
        Operation(Route::Alert, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Users, "get", "", &[], Nothing, of::<api::Users>(s)),
        Operation(Route::Users, "post", "", &[], of::<api::NewUser>(s), of::<api::Welcome>(s)),
        Operation(Route::User, "patch", "", &[], of::<api::UserChange>(s), of::<api::UserInfo>(s)),
        Operation(Route::User, "delete", "", &[], Nothing, Nothing),
        Operation(Route::Welcomes, "post", "", &[], of::<api::NewWelcome>(s), of::<api::Welcome>(s)),
        Operation(Route::Sessions, "post", "", &[], of::<api::NewSession>(s), of::<api::Token>(s)),
        Operation(Route::Password, "post", "", &[], of::<api::PasswordChange>(s), Nothing),
        Operation(Route::Authors, "get", "", &["ids"], Nothing, of::<api::Authors>(s)),
        Operation(Route::Https, "get", "", &[], Nothing, of::<api::HttpsStatus>(s)),
        Operation(Route::Https, "put", "", &[], of::<api::EnableHttps>(s), of::<api::HttpsStatus>(s)),
        Operation(Route::Https, "post", "", &[], Nothing, of::<api::HttpsStatus>(s)),
        Operation(Route::Https, "delete", "", &[], Nothing, of::<api::HttpsStatus>(s)),
        Operation(Route::Record, "delete", "", &[], Nothing, Nothing),
    ]
}

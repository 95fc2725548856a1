//! Builds the warp filter of an operation from its declaration and its handler.
//!
//! The filter extracts the parameters and the JSON body as the declared types, calls the handler, and encodes the result. A
//! handler with other types than its declaration does not compile.
//!
//! Only the typed step is generic. It is boxed before it meets warp's combinators, which are thus compiled once.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api::endpoint::{Arguments, Content, Endpoint, Form, Json, Nothing, Operation, Raw};
use schemars::{Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use warp::Filter as _;
use warp::filters::BoxedFilter;
use warp::http::{Method, StatusCode};
use warp::reply::Response;

use crate::answer::Answer;
use crate::body::Upload;
use crate::error::Failure;
use crate::guard::Arrival;
use crate::{AuthenticatedRequest, Call, json_body};

/// An operation with the code that serves it.
pub(crate) struct Handler {
    pub operation: &'static Operation,
    pub body: Describe,
    pub response: Describe,
    check: Check,
    run: Run,
}

/// [`Content::describe`] of a declared type.
type Describe = fn(&mut SchemaGenerator) -> Option<(&'static str, Schema)>;

/// Refuses a call before its body is read.
type Check = fn(&Call) -> Result<(), Failure>;

/// The typed step of a filter.
type Run = Arc<dyn Fn(Call, Arguments) -> BoxFuture<'static, Result<Response, Failure>> + Send + Sync>;

/// A request body that the filter does not read: the handler streams it from [`Call::body`], or there is none.
pub(crate) trait UnparsedBody {}

impl UnparsedBody for Nothing {}
impl UnparsedBody for Raw {}
impl UnparsedBody for Form {}

/// A type into which a JSON body that is declared as `T` is parsed: `T` itself, or a form of it that a handler validates.
pub(crate) trait BodyOf<T>: DeserializeOwned + Send {}

impl<T: DeserializeOwned + Send> BodyOf<T> for T {}

/// The handler of an operation without a JSON body.
pub(crate) fn handle<E, A, F>(handler: impl Fn(Call, E) -> F + Copy + Send + Sync + 'static) -> Handler
where
    E: Endpoint<Body: UnparsedBody>,
    A: Answer<E::Response>,
    F: Future<Output = Result<A, Failure>> + Send,
{
    Handler::new::<E>(Arc::new(move |call, arguments| {
        async move {
            let params = E::from_arguments(&arguments)?;
            handler(call, params).await?.encode()
        }
        .boxed()
    }))
}

/// The handler of an operation with a JSON body.
pub(crate) fn handle_json<E, T, B, A, F>(
    handler: impl Fn(Call, E, B) -> F + Copy + Send + Sync + 'static,
) -> Handler
where
    E: Endpoint<Body = Json<T>>,
    B: BodyOf<T>,
    A: Answer<E::Response>,
    F: Future<Output = Result<A, Failure>> + Send,
{
    Handler::new::<E>(Arc::new(move |mut call, arguments| {
        async move {
            let params = E::from_arguments(&arguments)?;
            let bytes = call.body.collect(E::OPERATION.max_json_bytes).await?;
            let body: B = json_body::parse(&bytes, E::OPERATION.example)?;
            drop(bytes);
            handler(call, params, body).await?.encode()
        }
        .boxed()
    }))
}

impl Handler {
    fn new<E: Endpoint>(run: Run) -> Self {
        Self {
            operation: &E::OPERATION,
            body: E::Body::describe,
            response: E::Response::describe,
            check: |_| Ok(()),
            run,
        }
    }

    /// Adds a check that runs before the body is read.
    pub fn checked_by(self, check: Check) -> Self {
        Self { check, ..self }
    }

    /// The filter that serves the operation.
    pub fn filter(&'static self) -> BoxedFilter<(Response,)> {
        let answer =
            move |call| async move { self.answer(call).await.unwrap_or_else(Failure::into_response) };
        call().then(answer).boxed()
    }

    async fn answer(&self, mut call: Call) -> Result<Response, Failure> {
        let arguments = Arguments::parse(self.operation, call.path.as_str(), &call.query)?;
        (self.check)(&call)?;
        call.body.expect_checksums(&call.headers)?;
        let mut response = (self.run)(call, arguments).await?;
        // A handler that builds its own response may have chosen 206 or 304.
        if response.status() == StatusCode::OK {
            *response.status_mut() =
                StatusCode::from_u16(self.operation.status).map_err(Failure::internal)?;
        }
        Ok(response)
    }
}

/// The filter of a part of the web UI, which takes no parameters and no body.
pub(crate) fn page(serve: fn(&Call) -> Result<Response, Failure>) -> BoxedFilter<(Response,)> {
    call().map(move |call| serve(&call).unwrap_or_else(Failure::into_response)).boxed()
}

/// Extracts what every handler gets.
fn call() -> BoxedFilter<(Call,)> {
    let query = warp::query::raw().or(warp::any().map(String::new)).unify();
    let target = warp::method().and(warp::path::full()).and(query);
    let request = target.and(warp::header::headers_cloned()).and(warp::body::stream());
    let request = request.and(warp::ext::get::<AuthenticatedRequest>()).and(warp::ext::get::<Arrival>());
    let call = request.map(|method: Method, path, query, headers, body, asked, arrival| {
        let AuthenticatedRequest { shared, caller, services, gone, .. } = asked;
        let body = Upload::new(Arc::clone(&shared), body, &headers, gone);
        let is_head = method == Method::HEAD;
        Call { shared, caller, arrival, services, is_head, path, query, headers, body }
    });
    call.boxed()
}

//! The routes: `PUT /KEY` stores a value, and `GET /KEY` returns it.

use axum::{
    Router,
    body::Bytes,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use slatedb::Db;
use tokio::sync::watch;

type CurrentDatabase = watch::Receiver<Option<Db>>;
type Response<T> = Result<T, (StatusCode, String)>;

pub(crate) fn router(database: CurrentDatabase) -> Router {
    Router::new().route("/{key}", get(read).put(write)).with_state(database)
}

async fn read(State(database): State<CurrentDatabase>, Path(key): Path<String>) -> Response<Bytes> {
    let value = of_leader(&database)?.get(key).await.map_err(failed)?;
    value.ok_or((StatusCode::NOT_FOUND, "the key does not exist\n".into()))
}

async fn write(
    State(database): State<CurrentDatabase>,
    Path(key): Path<String>,
    value: Bytes,
) -> Response<()> {
    let database = of_leader(&database)?;
    database.put(key, value).await.map_err(failed)?;
    database.flush().await.map_err(failed)
}

fn of_leader(database: &CurrentDatabase) -> Response<Db> {
    let standby = || (StatusCode::SERVICE_UNAVAILABLE, "this process does not lead; try another\n".into());
    database.borrow().clone().ok_or_else(standby)
}

/// The outcome of a write is then unknown.
fn failed(error: slatedb::Error) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
}

//! Handlers for the tables: their description, an operator's SQL, and an export.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode};
use conflux::SqlError;
use conflux::tables::Tables;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::context::blocking::blocking;
use crate::context::{AppState, body};
use crate::handlers::admin::file;
use crate::protocol::response::{self, Refused};

fn refused(error: SqlError) -> Refused {
    match error {
        SqlError::Unavailable(why) => Refused::new(StatusCode::SERVICE_UNAVAILABLE, "not_readable", why),
        error => Refused::bad("bad_sql", error.to_string()),
    }
}

fn tables_of(app: &AppState) -> Result<&Arc<Tables>, Refused> {
    Ok(app.node.users().ok_or_else(|| refused(SqlError::Unavailable("this node has no tables".into())))?.tables())
}

/// Returns the tables once the node has every call that has ended at any node.
async fn current(app: &AppState) -> Result<&Arc<Tables>, Refused> {
    app.node.linearizable_index().await.map_err(|error| refused(SqlError::Unavailable(error.to_string())))?;
    tables_of(app)
}

/// `GET /tables`.
pub(crate) async fn describe(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    Ok(response::value(StatusCode::OK, &tables_of(&app)?.describe().await.map_err(refused)?))
}

/// The body of `POST /sql`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Statement {
    sql: String,
    #[serde(default)]
    params: Map<String, Value>,
}

/// `POST /sql`.
pub(crate) async fn sql(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "sql (one statement) and the optional params (an object)";
    let Statement { sql, params } = body::read(request, &app.options.limits, form).await?;
    let rows = current(&app).await?.sql(sql, params).await.map_err(refused)?;
    blocking(move || response::value(StatusCode::OK, &serde_json::json!(rows))).await
}

/// `GET /tables/export`.
pub(crate) async fn export(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    let (index, bytes) = current(&app).await?.export().await.map_err(refused)?;
    Ok(file(&format!("tables-{index}.db"), bytes.into()))
}

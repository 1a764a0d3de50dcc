//! The controls that only the dashboard of a demo has.

use std::sync::atomic::Ordering::Relaxed;

use axum::Form;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use tokio::sync::oneshot;

use super::address::{Address, NoParameters};
use super::layout;
use crate::rights::Asker;
use crate::state::{Control, Demo, Shared};
use views::status::MemberSummary;

/// The button that was pressed.
#[derive(Debug, Deserialize)]
pub(super) struct Pressed {
    kill: Option<String>,
    start: Option<String>,
    add: Option<String>,
    load: Option<bool>,
}

pub(super) fn node_button(member: &MemberSummary) -> Markup {
    let name = &member.status.name;
    let verb = if member.status.reachable {
        "Kill"
    } else {
        "Start"
    };
    html! {
        form data-once method="post" action="demo" {
            button id={ "control-" (name) } name=(verb.to_lowercase()) value=(name)
                aria-label={ (verb) " " (name) } { (verb) }
        }
    }
}

pub(super) fn controls(demo: &Demo) -> Markup {
    let has_load = demo.has_load.load(Relaxed);
    html! {
        form #controls .fields data-live data-once method="post" action="demo" {
            button #load .primary name="load" value=(!has_load) {
                @if has_load { "Stop the load" } @else { "Start a load" }
            }
            button #add name="add" value="node" { "Add a node" }
            span.muted { "This is a demo: start a load, kill a node, and watch it heal." }
        }
    }
}

pub(super) async fn submit(
    State(gateway): Shared,
    user: Asker,
    _: Address<NoParameters>,
    Form(pressed): Form<Pressed>,
) -> Response {
    let control = pressed
        .kill
        .map(Control::Kill)
        .or_else(|| pressed.start.map(Control::Start));
    let control = control.or_else(|| pressed.add.map(|_| Control::Add));
    if let Some(demo) = &gateway.settings.demo {
        pressed
            .load
            .inspect(|&has_load| demo.has_load.store(has_load, Relaxed));
        let (sender, result) = oneshot::channel();
        if let Some(control) = control
            && demo.controls.send((control, sender)).await.is_ok()
            && let Ok(Err(error)) = result.await
        {
            let main =
                html! { p.banner role="alert" { (format!("{error:#}")) } a href="./" { "Back" } };
            return layout::page("Demo", &user, &gateway.monitor.view(), &main);
        }
    }
    Redirect::to("./").into_response()
}

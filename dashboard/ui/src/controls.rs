//! Buttons and the fields of forms.

use crate::dialog::announce;
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::incidents::Choice;
use wasm_bindgen_futures::JsFuture;

/// The values of a selection with their labels.
pub type Options = Vec<(String, String)>;

/// Returns options from texts.
pub fn options(pairs: &[(&str, &str)]) -> Options {
    let owned = pairs
        .iter()
        .map(|&(id, text)| (id.to_owned(), text.to_owned()));
    owned.collect()
}

pub fn options_of(choices: &[Choice]) -> Options {
    choices
        .iter()
        .map(|c| (c.id.clone(), c.words.clone()))
        .collect()
}

/// Puts the empty value in front of `options`.
pub fn or_none(label: &str, mut options: Options) -> Options {
    options.insert(0, (String::new(), label.to_owned()));
    options
}

pub fn button(class: &'static str, label: &str, press: impl Fn() + 'static) -> AnyView {
    button_with_key(class, label, None, Box::new(press))
}

/// A button that `key` presses, too.
pub fn button_with_key(
    class: &'static str,
    label: &str,
    key: Option<&'static str>,
    press: Box<dyn Fn()>,
) -> AnyView {
    view! {
        <button type="button" class=class aria-keyshortcuts=key on:click=move |_| press()>
            {label.to_owned()}
        </button>
    }
    .into_any()
}

pub fn disabled_button(label: &str) -> AnyView {
    view! { <button type="button" disabled=true>{label.to_owned()}</button> }.into_any()
}

/// A button that puts `text` on the clipboard.
pub fn copy_button(label: &str, text: &str) -> AnyView {
    let text = text.to_owned();
    button("", label, move || {
        // Browsers have no clipboard on a page that came over plain HTTP from another host.
        let clipboard = window()
            .is_secure_context()
            .then(|| window().navigator().clipboard());
        let copy = clipboard.map(|clipboard| JsFuture::from(clipboard.write_text(&text)));
        spawn_local(async move {
            let is_copied = match copy {
                Some(copy) => copy.await.is_ok(),
                None => false,
            };
            let refused = "The browser refuses to copy. Select the text instead.";
            announce(if is_copied { "Copied." } else { refused }.to_owned());
        });
    })
}

fn labelled(label: &str, control: AnyView) -> AnyView {
    view! { <label class="field"><span>{label.to_owned()}</span>{control}</label> }.into_any()
}

/// A field for one line. `kind` is the input's type, and `hint` is shown while it is empty.
pub fn input(
    kind: &'static str,
    label: &str,
    hint: &str,
    value: &str,
    change: impl Fn(String) + 'static,
) -> AnyView {
    labelled(label, input_control(kind, hint, value, Box::new(change)))
}

fn input_control(
    kind: &'static str,
    hint: &str,
    value: &str,
    change: Box<dyn Fn(String)>,
) -> AnyView {
    view! {
        <input
            type=kind
            maxlength="500"
            placeholder=hint.to_owned()
            prop:value=value.to_owned()
            on:input=move |event| change(event_target_value(&event))
        />
    }
    .into_any()
}

pub fn select(
    label: &str,
    options: Options,
    value: &str,
    change: impl Fn(String) + 'static,
) -> AnyView {
    labelled(label, select_control(options, value, Box::new(change)))
}

fn select_control(mut options: Options, value: &str, change: Box<dyn Fn(String)>) -> AnyView {
    // An address or a policy can name a value that is not offered, such as a removed cluster.
    if !options.iter().any(|(id, _)| id == value) {
        options.push((value.to_owned(), value.to_owned()));
    }
    let options: Vec<AnyView> = options
        .into_iter()
        .map(|(id, text)| view! { <option value=id>{text}</option> }.into_any())
        .collect();
    view! {
        <select prop:value=value.to_owned() on:change=move |event| change(event_target_value(&event))>
            {options}
        </select>
    }
    .into_any()
}

pub fn checkbox(label: &str, is_checked: bool, change: impl Fn(bool) + 'static) -> AnyView {
    checkbox_control(label, is_checked, Box::new(change))
}

fn checkbox_control(label: &str, is_checked: bool, change: Box<dyn Fn(bool)>) -> AnyView {
    view! {
        <label class="check">
            <input
                type="checkbox"
                prop:checked=is_checked
                on:change=move |event| change(event_target_checked(&event))
            />
            <span>{label.to_owned()}</span>
        </label>
    }
    .into_any()
}

/// Groups fields. `is_disabled` makes all of them read-only.
pub fn fieldset(legend: &str, is_disabled: bool, children: Vec<AnyView>) -> AnyView {
    view! { <fieldset disabled=is_disabled><legend>{legend.to_owned()}</legend>{children}</fieldset> }
        .into_any()
}

/// A field for several lines.
pub fn editor(
    label: &str,
    example: &'static str,
    value: &str,
    change: Box<dyn Fn(String)>,
) -> AnyView {
    let control = view! {
        <textarea
            rows="12"
            placeholder=example
            spellcheck="false"
            autocapitalize="off"
            prop:value=value.to_owned()
            on:input=move |event| change(event_target_value(&event))
        ></textarea>
    };
    labelled(label, control.into_any())
}

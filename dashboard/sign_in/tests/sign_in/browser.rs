//! A client that keeps cookies and follows redirects, as a browser does.

use picket_sign_in::api;
use reqwest::header::{COOKIE, HeaderMap, ORIGIN, SET_COOKIE};
use reqwest::{Method, RequestBuilder, Url};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

#[derive(Debug)]
pub struct Page {
    pub url: Url,
    pub status: u16,
    pub headers: HeaderMap,
    pub text: String,
}

impl Page {
    #[track_caller]
    pub fn assert(&self, status: u16, text: &str) {
        let holds = self.status == status && self.text.contains(text);
        assert!(holds, "expected {status} and `{text}`: {self:?}");
    }

    #[track_caller]
    pub fn json<T: DeserializeOwned>(&self) -> T {
        serde_json::from_str(&self.text).expect(&self.text)
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }

    pub fn location(&self) -> Url {
        self.url.join(self.header("location")).unwrap()
    }

    /// Returns where the page's first form posts to.
    pub fn action(&self) -> String {
        let (_, rest) = self.text.split_once("action=\"").unwrap();
        rest.split_once('"').unwrap().0.replace("&amp;", "&")
    }
}

#[derive(Clone)]
pub struct Browser {
    pub cookies: BTreeMap<String, String>,
    dashboard: Url,
    http: reqwest::Client,
}

impl Browser {
    pub fn new(dashboard: &str, ca_file: &Path) -> Self {
        let authorities = picket_http::ca_certificates(&std::fs::read(ca_file).unwrap());
        let http = picket_http::client()
            .no_proxy()
            .tls_certs_only(authorities.unwrap())
            .timeout(Duration::from_secs(60));
        Self {
            cookies: BTreeMap::new(),
            dashboard: dashboard.parse().unwrap(),
            http: http.build().unwrap(),
        }
    }

    /// Starts a request with the cookies. `target` is a URL, or a path at the dashboard.
    pub fn request(&self, method: Method, target: &str) -> RequestBuilder {
        let cookies = self.cookies.iter();
        let cookies: Vec<_> = cookies
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let url = self.dashboard.join(target).unwrap();
        self.http
            .request(method, url)
            .header(COOKIE, cookies.join("; "))
    }

    /// Sends one request, and keeps its cookies.
    pub async fn send(&mut self, request: RequestBuilder) -> Page {
        let answer = request.send().await.unwrap();
        for line in answer.headers().get_all(SET_COOKIE) {
            let cookie = line.to_str().unwrap().split(';').next().unwrap();
            match cookie.split_once('=').unwrap() {
                (name, "") => self.cookies.remove(name),
                (name, value) => self.cookies.insert(name.to_owned(), value.to_owned()),
            };
        }
        Page {
            url: answer.url().clone(),
            status: answer.status().as_u16(),
            headers: answer.headers().clone(),
            text: answer.text().await.unwrap(),
        }
    }

    /// Follows redirects, but not one to the path `until`.
    pub async fn follow(&mut self, mut page: Page, until: &str) -> Page {
        for _ in 0..10 {
            if !matches!(page.status, 302 | 303) || page.location().path() == until {
                return page;
            }
            let request = self.request(Method::GET, page.location().as_str());
            page = self.send(request).await;
        }
        panic!("too many redirects: {page:?}");
    }

    pub async fn get(&mut self, target: &str) -> Page {
        let request = self.request(Method::GET, target);
        let page = self.send(request).await;
        self.follow(page, "").await
    }

    /// Posts a form from a page of the same origin, and follows no redirect.
    pub async fn post(&mut self, target: &str, form: &str) -> Page {
        let origin = self.dashboard.join(target).unwrap().origin();
        let request = self
            .request(Method::POST, target)
            .header(ORIGIN, origin.ascii_serialization())
            .body(form.to_owned());
        self.send(request).await
    }

    pub async fn submit(&mut self, target: &str, form: &str) -> Page {
        let page = self.post(target, form).await;
        self.follow(page, "").await
    }

    pub async fn set_password(&mut self, link: &str, password: &str) -> Page {
        let (_, code) = link.trim().split_once('#').unwrap();
        let form = format!("code={code}&password={password}&repeated={password}");
        self.submit(api::SET_PASSWORD, &form).await
    }

    pub async fn sign_in(&mut self, name: &str, password: &str) -> Page {
        let form = format!("name={name}&password={password}");
        self.submit(api::SIGN_IN, &form).await
    }

    /// Presses the provider's button, fills in its login page, and returns the callback's URL.
    pub async fn visit_provider(&mut self, target: &str, login: &str) -> Url {
        let form = self.submit(target, "with=provider").await;
        form.assert(200, "name=\"login\"");
        let page = self
            .post(form.url.as_str(), &format!("login={login}"))
            .await;
        self.follow(page, api::CALLBACK).await.location()
    }

    pub async fn use_provider(&mut self, target: &str, login: &str) -> Page {
        let callback = self.visit_provider(target, login).await;
        self.get(callback.as_str()).await
    }
}

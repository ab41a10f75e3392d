//! The metrics of requests that libraries export by default, with their labels and buckets.

pub(super) enum Shape {
    Counter,
    Summary,
    /// With its bounds in seconds.
    Histogram(&'static [f64]),
    /// With its bounds in milliseconds.
    HistogramOfMs(&'static [f64]),
}
use Shape::{Counter, Histogram, HistogramOfMs, Summary};

/// A name, a shape and labels. In those, `ROUTE` stands for a route's name, `CODE` for the status,
/// `CLASS` for its first digit, and `GRPC` and `OUTCOME` for the words of gRPC and Micrometer.
pub(super) type Metric = (&'static str, Shape, &'static str);

const GO: Shape = Histogram(&[
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
]);
/// OpenTelemetry advises the same bounds.
const PYTHON: Shape = Histogram(&[
    0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0,
]);
const ENVOY: Shape = HistogramOfMs(&[
    0.5, 1.0, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1e3, 2.5e3, 5e3, 1e4, 3e4, 6e4, 3e5, 6e5,
    1.8e6, 3.6e6,
]);

const fn exponential<const N: usize>(first: f64, factor: f64) -> [f64; N] {
    let (mut bounds, mut place) = ([first; N], 1);
    while place < N {
        bounds[place] = bounds[place - 1] * factor;
        place += 1;
    }
    bounds
}

const DURATION: &str = "http_request_duration_seconds";
const OF_OPENTELEMETRY: &str =
    "http_request_method=GET http_route=/ROUTE http_response_status_code=CODE url_scheme=http";
const FASTAPI_COUNTER: Metric = (
    "http_requests_total",
    Counter,
    "handler=/ROUTE method=GET status=CLASSxx",
);
const FASTAPI_BY_ROUTE: Metric = (
    DURATION,
    Histogram(&[0.1, 0.5, 1.0]),
    "handler=/ROUTE method=GET",
);
const FASTAPI_WHOLE: Metric = (
    "http_request_duration_highr_seconds",
    Histogram(&[
        0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 2.5, 3.0, 3.5, 4.0, 4.5,
        5.0, 7.5, 10.0, 30.0, 60.0,
    ]),
    "",
);
const DJANGO: Shape = Histogram(&[
    0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0, 25.0, 50.0, 75.0,
]);

/// In the order of the table in the guide. The last three are common variations, in which only one
/// of the two metrics has routes.
pub(super) const LIBRARIES: &[(&str, &[Metric])] = &[
    (
        "opentelemetry",
        &[(
            "http_server_request_duration_seconds",
            PYTHON,
            OF_OPENTELEMETRY,
        )],
    ),
    (
        "opentelemetry-old",
        &[(
            "http_server_duration_milliseconds",
            HistogramOfMs(&[
                0.0, 5.0, 10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 750.0, 1e3, 2.5e3, 5e3,
                7.5e3, 1e4,
            ]),
            "http_method=GET http_route=/ROUTE http_scheme=http http_status_code=CODE",
        )],
    ),
    (
        "micrometer",
        &[(
            "http_server_requests_seconds",
            Summary,
            "error=none exception=none method=GET outcome=OUTCOME status=CODE uri=/ROUTE",
        )],
    ),
    (
        "fastapi",
        &[FASTAPI_WHOLE, FASTAPI_BY_ROUTE, FASTAPI_COUNTER],
    ),
    (
        "express-prom-bundle",
        &[(
            DURATION,
            Histogram(&[0.003, 0.03, 0.1, 0.3, 1.5, 10.0]),
            "status_code=CODE",
        )],
    ),
    (
        "express-prometheus-middleware",
        &[
            (
                "http_requests_total",
                Counter,
                "route=/ROUTE method=GET status=CLASSXX",
            ),
            (
                DURATION,
                Histogram(&exponential::<8>(0.05, 1.75)),
                "route=/ROUTE method=GET status=CLASSXX",
            ),
        ],
    ),
    (
        "promster",
        &[
            (
                "http_requests_total",
                Counter,
                "method=get path=/ROUTE status_code=CODE",
            ),
            (
                DURATION,
                Histogram(&[0.05, 0.1, 0.3, 0.5, 0.8, 1.0, 1.5, 2.0, 3.0, 10.0]),
                "method=get path=/ROUTE status_code=CODE",
            ),
        ],
    ),
    (
        "prometheus-net",
        &[(
            DURATION,
            Histogram(&exponential::<16>(0.001, 2.0)),
            "code=CODE method=GET controller=Shop action=ROUTE endpoint=/ROUTE",
        )],
    ),
    (
        "promhttp",
        &[
            (DURATION, GO, "method=get"),
            ("http_requests_total", Counter, "code=CODE method=get"),
        ],
    ),
    (
        "flask",
        &[(
            "flask_http_request_duration_seconds",
            PYTHON,
            "method=GET path=/ROUTE status=CODE",
        )],
    ),
    (
        "django",
        &[
            (
                "django_http_requests_latency_including_middlewares_seconds",
                DJANGO,
                "",
            ),
            (
                "django_http_requests_latency_seconds_by_view_method",
                DJANGO,
                "method=GET view=ROUTE",
            ),
            (
                "django_http_responses_total_by_status_total",
                Counter,
                "status=CODE",
            ),
        ],
    ),
    (
        "starlette-exporter",
        &[(
            "starlette_request_duration_seconds",
            PYTHON,
            "app_name=starlette method=GET path=/ROUTE status_code=CODE",
        )],
    ),
    (
        "starlette-prometheus",
        &[
            (
                "starlette_responses_total",
                Counter,
                "method=GET path_template=/ROUTE status_code=CODE",
            ),
            (
                "starlette_requests_processing_time_seconds",
                PYTHON,
                "method=GET path_template=/ROUTE",
            ),
        ],
    ),
    (
        "yabeda-rails",
        &[(
            "rails_request_duration_seconds",
            Histogram(&[
                0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0,
                300.0, 600.0,
            ]),
            "controller=ROUTE action=show status=CODE format=html method=get",
        )],
    ),
    (
        "prometheus-exporter",
        &[
            (
                "ruby_http_requests_total",
                Counter,
                "controller=ROUTE action=show status=CODE",
            ),
            (
                "ruby_http_request_duration_seconds",
                Summary,
                "controller=ROUTE action=show",
            ),
        ],
    ),
    (
        "rack",
        &[
            (
                "http_server_requests_total",
                Counter,
                "code=CODE method=get path=/ROUTE",
            ),
            (
                "http_server_request_duration_seconds",
                GO,
                "method=get path=/ROUTE",
            ),
        ],
    ),
    (
        "aspnet-meters",
        &[(
            "microsoft_aspnetcore_hosting_http_server_request_duration",
            Histogram(&exponential::<25>(0.01, 2.0)),
            OF_OPENTELEMETRY,
        )],
    ),
    (
        "grpc",
        &[
            (
                "grpc_server_handled_total",
                Counter,
                "grpc_type=unary grpc_service=shop.Shop grpc_method=ROUTE grpc_code=GRPC",
            ),
            (
                "grpc_server_handling_seconds",
                GO,
                "grpc_type=unary grpc_service=shop.Shop grpc_method=ROUTE",
            ),
        ],
    ),
    (
        "envoy",
        &[
            (
                "envoy_http_downstream_rq_xx",
                Counter,
                "envoy_http_conn_manager_prefix=ingress_http envoy_response_code_class=CLASS",
            ),
            (
                "envoy_http_downstream_rq_time",
                ENVOY,
                "envoy_http_conn_manager_prefix=ingress_http",
            ),
        ],
    ),
    ("routes-only-counted", &[FASTAPI_WHOLE, FASTAPI_COUNTER]),
    (
        "routes-only-timed",
        &[
            (DURATION, GO, "handler=/ROUTE method=get"),
            ("http_requests_total", Counter, "code=CODE method=get"),
        ],
    ),
    (
        "fastapi-behind-istio",
        &[
            FASTAPI_WHOLE,
            FASTAPI_BY_ROUTE,
            FASTAPI_COUNTER,
            (
                "istio_request_duration_milliseconds",
                ENVOY,
                "reporter=destination response_code=CODE",
            ),
        ],
    ),
];

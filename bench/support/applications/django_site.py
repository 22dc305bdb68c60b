"""A Django shop with Django's own Redis cache backend and cache sessions, both with default settings.

A unit is one visit of six requests: a login, two catalog pages, a product page, a change to the cart and a
view of the cart. Django's test client sends the requests through the middleware without a web server.
"""

from __future__ import annotations

import hashlib
from functools import partial
from typing import Any, Final

import django  # type: ignore[import-not-found]
from django.conf import settings  # type: ignore[import-not-found]
from django.core.cache import cache  # type: ignore[import-not-found]
from django.http import HttpResponse, JsonResponse  # type: ignore[import-not-found]
from django.test import Client  # type: ignore[import-not-found]
from django.urls import path  # type: ignore[import-not-found]
from django.views.decorators.cache import cache_page  # type: ignore[import-not-found]

from bench.support.applications.bursts import expect, order, run_bursts, server_url

PAGES: Final = 10
PAGE_ROWS: Final = 200  # About 20 KB of HTML.
PAGE_TTL_S: Final = 3600
PRODUCTS: Final = 100
RELATED_PRODUCTS: Final = 10

urlpatterns: list[Any] = []
session_keys: list[str] = []
rendered_pages: list[int] = []


def digest(number: int) -> str:
    return hashlib.sha256(str(number).encode()).hexdigest()


def product(number: int) -> dict[str, Any]:
    """Return a product of about 500 bytes."""
    return {"id": number, "name": f"Product {number}", "cents": 1999, "description": digest(number) * 7}


def related_products(number: int) -> dict[str, Any]:
    numbers = [(number + offset) % PRODUCTS for offset in range(RELATED_PRODUCTS)]
    return {f"product:{related}": product(related) for related in numbers}


def page_html(page: int) -> str:
    return "".join(f'<li><a href="/{digest(page + row)}">Product {row}</a></li>' for row in range(PAGE_ROWS))


def account(number: int) -> dict[str, str]:
    """Return the session data that Django's authentication stores."""
    return {
        "_auth_user_id": str(number),
        "_auth_user_backend": "django.contrib.auth.backends.ModelBackend",
        "_auth_user_hash": digest(number),
    }


def login_view(request: Any, number: int) -> Any:
    request.session.cycle_key()
    request.session.update(account(number))
    return HttpResponse()


def catalog_view(request: Any, page: int) -> Any:
    rendered_pages.append(page)
    return HttpResponse(page_html(page))


def product_view(request: Any, number: int) -> Any:
    expected = related_products(number)
    found = cache.get_many(expected)
    for key in expected:
        if key not in found:
            found[key] = cache.get_or_set(key, partial(expected.get, key))
    return JsonResponse({"user": request.session["_auth_user_id"], "products": found})


def cart_view(request: Any) -> Any:
    if request.method == "POST":
        request.session["cart"] = order(int(request.session["_auth_user_id"]))["items"]
    return JsonResponse(dict(request.session))


def visit(number: int) -> None:
    browser = Client()
    expect("login status", browser.post(f"/login/{number}").status_code, 200)
    for page in (number % PAGES, (number + 1) % PAGES):
        expect(f"catalog page {page}", browser.get(f"/catalog/{page}").text, page_html(page))
    products = {"user": str(number), "products": related_products(number)}
    expect("product page", browser.get(f"/product/{number}").json(), products)
    expect("cart status", browser.post("/cart").status_code, 200)
    expect(f"session {number}", browser.get("/cart").json(), final_session(number))
    session_keys.append(browser.cookies[settings.SESSION_COOKIE_NAME].value)


def final_session(number: int) -> dict[str, Any]:
    return {**account(number), "cart": order(number)["items"]}


def burst(numbers: range) -> None:
    for number in numbers:
        visit(number)


def main() -> None:
    location = server_url()
    settings.configure(
        SECRET_KEY="benchmark",
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=__name__,
        MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
        SESSION_ENGINE="django.contrib.sessions.backends.cache",
        CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": location}},
    )
    django.setup()
    urlpatterns.append(path("login/<int:number>", login_view))
    urlpatterns.append(path("catalog/<int:page>", cache_page(PAGE_TTL_S)(catalog_view)))
    urlpatterns.append(path("product/<int:number>", product_view))
    urlpatterns.append(path("cart", cart_view))
    run_bursts(burst)
    expect("page cache misses", sorted(rendered_pages), sorted(set(rendered_pages)))
    for number, key in enumerate(session_keys):
        browser = Client()
        browser.cookies[settings.SESSION_COOKIE_NAME] = key
        expect(f"session {number} after the run", browser.get("/cart").json(), final_session(number))


if __name__ == "__main__":
    main()

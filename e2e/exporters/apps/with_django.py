"""Django with django-prometheus."""

import json
import logging
import os
import time

import django
from django.conf import settings
from django.core.servers.basehttp import run as serve
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import include, path

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    INSTALLED_APPS=["django_prometheus"],
    MIDDLEWARE=[
        "django_prometheus.middleware.PrometheusBeforeMiddleware",
        "django_prometheus.middleware.PrometheusAfterMiddleware",
    ],
    ROOT_URLCONF=__name__,
    **json.loads(os.environ["OPTIONS"]),
)
django.setup()


def run(request: HttpRequest) -> HttpResponse:
    time.sleep(float(request.GET["seconds"]))
    return HttpResponse(status=int(request.GET["status"]))


def health(_: HttpRequest) -> HttpResponse:
    return HttpResponse()


urlpatterns = [path("run", run), path("health", health), path("", include("django_prometheus.urls"))]
logging.disable()
serve("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), threading=True)

// A service that is instrumented with promhttp's middleware, under the usual metric names.
package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func run(writer http.ResponseWriter, request *http.Request) {
	seconds, _ := strconv.ParseFloat(request.URL.Query().Get("seconds"), 64)
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	status, err := strconv.Atoi(request.URL.Query().Get("status"))
	if err != nil {
		status = http.StatusInternalServerError
	}
	writer.WriteHeader(status)
}

func main() {
	labels := []string{"code", "method"}
	inFlight := promauto.NewGauge(prometheus.GaugeOpts{Name: "http_requests_in_flight"})
	requests := promauto.NewCounterVec(prometheus.CounterOpts{Name: "http_requests_total"}, labels)
	histogram := prometheus.HistogramOpts{Name: "http_request_duration_seconds"}
	if err := json.Unmarshal([]byte(os.Getenv("OPTIONS")), &histogram); err != nil {
		log.Fatal(err)
	}
	duration := promauto.NewHistogramVec(histogram, labels)

	service := http.NewServeMux()
	service.HandleFunc("POST /run", run)
	service.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	counted := promhttp.InstrumentHandlerCounter(requests, service)
	timed := promhttp.InstrumentHandlerDuration(duration, counted)

	http.Handle("/", promhttp.InstrumentHandlerInFlight(inFlight, timed))
	http.Handle("/metrics", promhttp.Handler())
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}

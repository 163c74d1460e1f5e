// A service that is instrumented with promhttp's middleware, under the usual metric names. With STATUS_LABEL, a
// handwritten middleware records the requests instead.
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

type recorder struct {
	http.ResponseWriter
	status int
}

func (r *recorder) WriteHeader(status int) {
	r.status = status
	r.ResponseWriter.WriteHeader(status)
}

func byHand(statusLabel string, histogram prometheus.HistogramOpts, next http.Handler) http.Handler {
	labels := []string{"method", "path", statusLabel}
	requests := promauto.NewCounterVec(prometheus.CounterOpts{Name: "http_requests_total"}, labels)
	duration := promauto.NewHistogramVec(histogram, []string{"method", "path"})
	return http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
		start := time.Now()
		recorded := &recorder{writer, http.StatusOK}
		next.ServeHTTP(recorded, request)
		requests.WithLabelValues(request.Method, request.URL.Path, strconv.Itoa(recorded.status)).Inc()
		duration.WithLabelValues(request.Method, request.URL.Path).Observe(time.Since(start).Seconds())
	})
}

func withPromhttp(histogram prometheus.HistogramOpts, next http.Handler) http.Handler {
	labels := []string{"code", "method"}
	requests := promauto.NewCounterVec(prometheus.CounterOpts{Name: "http_requests_total"}, labels)
	duration := promauto.NewHistogramVec(histogram, labels)
	return promhttp.InstrumentHandlerDuration(duration, promhttp.InstrumentHandlerCounter(requests, next))
}

func main() {
	inFlight := promauto.NewGauge(prometheus.GaugeOpts{Name: "http_requests_in_flight"})
	histogram := prometheus.HistogramOpts{Name: "http_request_duration_seconds"}
	if err := json.Unmarshal([]byte(os.Getenv("OPTIONS")), &histogram); err != nil {
		log.Fatal(err)
	}

	service := http.NewServeMux()
	service.HandleFunc("POST /run", run)
	service.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})

	var timed http.Handler
	if label := os.Getenv("STATUS_LABEL"); label != "" {
		timed = byHand(label, histogram, service)
	} else {
		timed = withPromhttp(histogram, service)
	}

	http.Handle("/", promhttp.InstrumentHandlerInFlight(inFlight, timed))
	http.Handle("/metrics", promhttp.Handler())
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}

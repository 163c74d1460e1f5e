package tuning

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	defaultHorizonSeconds = 60
	maxSpeed              = 1000
	batchesPerHorizon     = 1000 // bounds the memory, and delays a run by at most 0.1% of the horizon
)

var (
	levels       = [...]int{1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 24, 32, 40, 48, 64, 96, 128}
	runsDesc     = prometheus.NewDesc("agent_cohort_runs_total", "Runs whose horizon has passed, by the concurrency at their admission.", []string{"concurrency"}, nil)
	logSpeedDesc = prometheus.NewDesc("agent_cohort_log_speed_total", "Sum of ln(horizon / duration) of those runs.", []string{"concurrency"}, nil)
	squaresDesc  = prometheus.NewDesc("agent_cohort_log_speed_squares_total", "Sum of the squares of ln(horizon / duration) of those runs.", nil, nil)
)

// Horizon returns the applied measurement.horizonSeconds, or its default. It is safe for concurrent use.
func (w *Watcher[N]) Horizon() time.Duration {
	return time.Duration(cmp.Or(w.horizonSeconds.Load(), defaultHorizonSeconds)) * time.Second
}

// batch holds the sums over the runs that were admitted within a short time.
type batch struct {
	closesAt       time.Time
	runs, logSpeed [len(levels)]float64
	squares        float64
}

// Cohorts is a prometheus.Collector for the cohort counters of the agent contract. It is safe for concurrent use.
type Cohorts struct {
	mutex         sync.Mutex
	now           func() time.Time
	latestHorizon func() time.Duration
	horizon       time.Duration // of the pending batches
	running       int
	pending       []*batch
	totals        batch
}

// NewCohorts returns a collector that the caller must register. Pass the Horizon method of the watcher.
func NewCohorts(horizon func() time.Duration) *Cohorts {
	return &Cohorts{now: time.Now, latestHorizon: horizon}
}

// Start records that a run has got its worker. Call finish when it ends, with false if it failed or its client left.
// Further calls of finish have no effect, so you can defer finish(false) and call finish(true) on success.
func (c *Cohorts) Start() (finish func(succeeded bool)) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	admittedAt := c.advance()
	if len(c.pending) == 0 || !admittedAt.Before(c.pending[len(c.pending)-1].closesAt) {
		c.pending = append(c.pending, &batch{closesAt: admittedAt.Add(c.horizon / batchesPerHorizon)})
	}
	c.running++
	level, _ := slices.BinarySearch(levels[:len(levels)-1], c.running)
	own := c.pending[len(c.pending)-1]
	own.runs[level]++ // with the speed 1, whose logarithm is 0, unless it succeeds in time
	return func(succeeded bool) {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		if own == nil {
			return
		}
		// After a change of the horizon, nothing reads the run's batch.
		if duration := c.advance().Sub(admittedAt); succeeded && duration < c.horizon {
			logSpeed := math.Log(min(maxSpeed, c.horizon.Seconds()/duration.Seconds()))
			own.logSpeed[level] += logSpeed
			own.squares += logSpeed * logSpeed
		}
		c.running--
		own = nil
	}
}

// advance counts the batches that are due, drops the others if the horizon has changed, and returns the time.
func (c *Cohorts) advance() time.Time {
	now := c.now()
	for ; len(c.pending) > 0 && now.Sub(c.pending[0].closesAt) >= c.horizon; c.pending = c.pending[1:] {
		for level := range levels {
			c.totals.runs[level] += c.pending[0].runs[level]
			c.totals.logSpeed[level] += c.pending[0].logSpeed[level]
		}
		c.totals.squares += c.pending[0].squares
	}
	if latest := c.latestHorizon(); latest != c.horizon {
		c.horizon, c.pending = latest, nil
	}
	return now
}

// Describe implements prometheus.Collector.
func (c *Cohorts) Describe(descs chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, descs) }

// Collect implements prometheus.Collector.
func (c *Cohorts) Collect(metrics chan<- prometheus.Metric) {
	c.mutex.Lock()
	c.advance()
	totals := c.totals
	c.mutex.Unlock()
	for at, level := range levels {
		metrics <- prometheus.MustNewConstMetric(runsDesc, prometheus.CounterValue, totals.runs[at], strconv.Itoa(level))
		metrics <- prometheus.MustNewConstMetric(logSpeedDesc, prometheus.CounterValue, totals.logSpeed[at], strconv.Itoa(level))
	}
	metrics <- prometheus.MustNewConstMetric(squaresDesc, prometheus.CounterValue, totals.squares)
}

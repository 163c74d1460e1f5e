package tuning

import (
	"encoding/json"
	"math"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// recorder is a Cohorts with a fake clock.
type recorder struct {
	*Cohorts
	seconds, horizonSeconds float64
}

func newRecorder() *recorder {
	r := &recorder{horizonSeconds: 60}
	r.Cohorts = NewCohorts(func() time.Duration { return time.Duration(r.horizonSeconds * 1e9) })
	r.now = func() time.Time { return time.Unix(0, int64(r.seconds*1e9)) }
	return r
}

// expect compares all series with the speeds of the counted runs, by level.
func (r *recorder) expect(t *testing.T, speeds map[string][]float64) {
	t.Helper()
	expected := map[string]float64{}
	for level, each := range speeds {
		for _, speed := range each {
			expected["agent_cohort_runs_total"+level]++
			expected["agent_cohort_log_speed_total"+level] += math.Log(speed)
			expected["agent_cohort_log_speed_squares_total"] += math.Log(speed) * math.Log(speed)
		}
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(r)
	families, err := registry.Gather()
	series := 0
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			name := family.GetName()
			for _, label := range metric.GetLabel() {
				name += label.GetValue()
			}
			if found := metric.GetCounter().GetValue(); !(math.Abs(found-expected[name]) < 1e-6) {
				t.Errorf("at %v s, %s is %v, not %v", r.seconds, name, found, expected[name])
			}
			delete(expected, name)
			series++
		}
	}
	if err != nil || series != 37 || len(expected) > 0 {
		t.Errorf("%d series, without %v: %v", series, expected, err)
	}
}

func TestTheSharedCohortCases(t *testing.T) {
	var file struct {
		Cases map[string][]struct {
			At, Horizon   float64
			Start         int
			Succeed, Fail *int
			Expect        map[string][]float64
		}
	}
	content, err := os.ReadFile("../testdata/cohorts.json")
	if err != nil || json.Unmarshal(content, &file) != nil || len(file.Cases) == 0 {
		t.Fatal("cannot read the cases", err)
	}
	for name, steps := range file.Cases {
		t.Run(name, func(t *testing.T) {
			r := newRecorder()
			var runs []func(bool)
			for _, step := range steps {
				r.seconds = step.At
				switch {
				case step.Start > 0:
					for range step.Start {
						runs = append(runs, r.Start())
					}
				case step.Succeed != nil:
					runs[*step.Succeed](true)
				case step.Fail != nil:
					runs[*step.Fail](false)
				case step.Horizon > 0:
					r.horizonSeconds = step.Horizon
				default:
					r.expect(t, step.Expect)
				}
			}
		})
	}
}

func TestOnlyTheFirstFinishOfARunCounts(t *testing.T) {
	r := newRecorder()
	finish := r.Start()
	r.seconds = 10
	finish(true)
	finish(true)
	finish(false)
	r.Start()
	r.Start()
	r.seconds = 100
	r.expect(t, map[string][]float64{"1": {6, 1}, "2": {1}})
}

func TestCohortMemoryIsBoundedWithoutScrapes(t *testing.T) {
	r := newRecorder()
	for ; r.seconds < 200; r.seconds += 0.001 {
		r.Start()(true)
	}
	if len(r.pending) > batchesPerHorizon+2 {
		t.Errorf("%d batches are pending", len(r.pending))
	}
}

func TestConcurrentRunsAreAllCounted(t *testing.T) {
	r := newRecorder()
	var group sync.WaitGroup
	for range 8 {
		group.Add(1)
		go func() {
			defer group.Done()
			for range 1000 {
				r.Start()(true)
			}
		}()
	}
	group.Wait()
	total := 0.0
	for _, runs := range r.pending[0].runs {
		total += runs
	}
	if total != 8000 || r.running != 0 {
		t.Errorf("%v runs are counted and %d are running", total, r.running)
	}
}

func TestTheWatcherReportsTheHorizonOfTheFileOrTheDefault(t *testing.T) {
	s := newStage(t)
	watcher := New(s.directory, defaults, Native[string]{}, prometheus.NewRegistry(), func(Settings, string) {})
	for _, each := range []struct {
		content string
		horizon time.Duration
	}{
		{with("measurement", "horizonSeconds", 0), time.Minute},
		{with("measurement", "horizonSeconds", 20), 20 * time.Second},
		{with("workers", "preferredConcurrent", 4), time.Minute},
	} {
		s.swap(map[string]string{"tuning.json": each.content})
		if watcher.Poll(); watcher.Horizon() != each.horizon {
			t.Errorf("%s: the horizon is %v", each.content, watcher.Horizon())
		}
	}
}

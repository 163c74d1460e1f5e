package tuning

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const pollInterval = 250 * time.Millisecond

// Native is the settings file of the agent's own framework, in the directory of tuning.json. N is its parsed form.
type Native[N any] struct {
	Name  string                  // file name, or empty if there is no such file
	Parse func([]byte) (N, error) // on an error, the previous settings are kept
}

// Watcher applies the settings of a directory whenever they change.
//
// It opens the files by path four times a second and compares contents. This is cheap, needs no inotify, and detects
// the swap of the ..data symlink in a ConfigMap volume, which a watch on a file would miss.
type Watcher[N any] struct {
	directory                  string
	defaults                   Settings
	native                     Native[N]
	apply                      func(Settings, N)
	generation, horizonSeconds atomic.Int64
	errors                     prometheus.Counter
	seen                       [2][]byte // the last content or read error of tuning.json and of the native file
}

// New prepares a watcher and registers agent_tuning_applied_generation and agent_tuning_errors_total.
//
// An empty directory means AGENTSCALER_SETTINGS_DIR, else /etc/agentscaler. Apply gets the settings of both files
// together and returns after applying them. The native value is N's zero value while there is no such file.
func New[N any](
	directory string, defaults Settings, native Native[N], registry prometheus.Registerer, apply func(Settings, N),
) *Watcher[N] {
	directory = cmp.Or(directory, os.Getenv("AGENTSCALER_SETTINGS_DIR"), "/etc/agentscaler")
	w := &Watcher[N]{directory: directory, defaults: defaults, native: native, apply: apply}
	w.errors = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "agent_tuning_errors_total",
		Help: "Settings files that were unreadable or invalid, counted once per distinct content.",
	})
	registry.MustRegister(w.errors, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "agent_tuning_applied_generation",
		Help: "Generation of the applied settings, or 0 if no settings file has been applied.",
	}, func() float64 { return float64(w.generation.Load()) }))
	return w
}

// Run polls until the context ends.
func (w *Watcher[N]) Run(ctx context.Context) {
	for ctx.Err() == nil {
		w.Poll()
		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		}
	}
}

// Poll applies changed settings. Call it once before the agent serves, and never concurrently with Run. Missing and
// unchanged files have no effect. If either file is invalid, neither is applied.
func (w *Watcher[N]) Poll() {
	contents, err := w.read()
	if reflect.DeepEqual(contents, w.seen) {
		return
	}
	w.seen = contents
	tuning := Tuning{Settings: w.defaults}
	var native N
	if err == nil && contents[0] != nil {
		tuning, err = Parse(contents[0], w.defaults)
	}
	if err == nil && contents[1] != nil {
		native, err = w.native.Parse(contents[1])
	}
	if err != nil {
		w.errors.Inc()
		slog.Error("Cannot apply the settings, so the previous ones are kept", "why", err)
		return
	}
	if len(tuning.Unknown) > 0 {
		slog.Warn("Ignoring unknown keys in tuning.json", "keys", tuning.Unknown)
	}
	w.apply(tuning.Settings, native)
	w.horizonSeconds.Store(tuning.HorizonSeconds)
	w.generation.Store(tuning.Generation) // set last, because it reports that everything was applied
	slog.Info("Applied the settings", "generation", tuning.Generation)
}

// read returns a consistent pair of contents. It retries if ..data is swapped between the two reads.
func (w *Watcher[N]) read() (contents [2][]byte, err error) {
	data := filepath.Join(w.directory, "..data")
	for range 3 {
		err = nil
		before, _ := os.Readlink(data)
		for position, name := range []string{"tuning.json", w.native.Name} {
			content, failure := os.ReadFile(filepath.Join(w.directory, name))
			if name == "" || errors.Is(failure, fs.ErrNotExist) {
				content = w.seen[position] // the mount is optional, so a missing file keeps its last content
			} else if failure != nil {
				content, err = []byte(failure.Error()), failure
			}
			contents[position] = content
		}
		if after, _ := os.Readlink(data); after == before {
			break
		}
	}
	return contents, err
}

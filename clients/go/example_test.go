package tuning_test

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	tuning "agentscaler.dev/clients/go"
)

func Example() {
	defaults := tuning.Settings{
		Workers: tuning.Workers{MaxConcurrent: 8},
		Cache:   tuning.Cache{MaxBytes: 64 << 20, TTLSeconds: 900},
		// CircuitBreaker: omit settings that your agent does not have
	}
	native := tuning.Native[string]{} // or the name and the parser of your framework's file
	apply := func(settings tuning.Settings, _ string) {
		fmt.Println("workers:", settings.Workers.MaxConcurrent) // resize your pool here
	}
	apply(defaults, "")
	watcher := tuning.New("testdata", defaults, native, prometheus.DefaultRegisterer, apply)
	watcher.Poll() // load the current settings before the first run
	// go watcher.Run(ctx), and serve prometheus.DefaultGatherer at /metrics
	// Output:
	// workers: 8
	// workers: 12
}

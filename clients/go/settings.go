// Package tuning reads the settings that Agentscaler delivers to an agent, while the agent runs.
//
// It implements the agent contract in docs/reference/agent-contract.md of the Agentscaler repository.
package tuning

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const maxFileBytes = 64 * 1024  // the operator writes less than 1 KiB
const generationMax = 1<<53 - 1 // the largest integer that every JSON parser represents exactly

// Settings are the values of tuning.json merged over the agent's defaults. All are whole numbers.
type Settings struct {
	Workers        Workers
	Cache          Cache
	CircuitBreaker CircuitBreaker
}

// Workers bounds concurrent runs.
type Workers struct {
	MaxConcurrent int64 // maximum number of concurrent runs
}

// Cache holds the cache limits.
type Cache struct {
	MaxBytes   int64 // maximum size in bytes. 0 disables the cache
	TTLSeconds int64 // time to live of an entry
}

// CircuitBreaker determines when upstream calls stop and resume. The names follow resilience4j.
type CircuitBreaker struct {
	FailureRateThresholdPercent    int64 // share of failed calls in the window at which the breaker opens
	WaitDurationInOpenStateSeconds int64 // how long the breaker stays open before it allows trial calls
	SlidingWindowSeconds           int64 // maximum age of the calls in the window
	MinimumNumberOfCalls           int64 // minimum number of calls in the window before the breaker can open
	PermittedCallsInHalfOpenState  int64 // number of trial calls
}

// Tuning is one valid tuning.json.
type Tuning struct {
	Generation int64    // the version number that the writer gave this file
	Settings   Settings // the file's values merged over the agent's defaults
	Unknown    []string // dotted paths of the keys that this version ignores

	HorizonSeconds int64 // measurement.horizonSeconds, or 0 if the key is absent
}

type leaf struct {
	value            *int64
	minimum, maximum int64
}

var sections = []string{"workers", "cache", "circuitBreaker", "measurement"}

// leaves are the keys by section and name, with the bounds of docs/tuning.schema.json.
func (t *Tuning) leaves() map[[2]string]leaf {
	breaker := &t.Settings.CircuitBreaker
	return map[[2]string]leaf{
		{"", "generation"}:                                   {&t.Generation, 1, generationMax},
		{"workers", "maxConcurrent"}:                         {&t.Settings.Workers.MaxConcurrent, 1, 10_000},
		{"cache", "maxBytes"}:                                {&t.Settings.Cache.MaxBytes, 0, 1 << 40},
		{"cache", "ttlSeconds"}:                              {&t.Settings.Cache.TTLSeconds, 1, 604_800},
		{"circuitBreaker", "failureRateThresholdPercent"}:    {&breaker.FailureRateThresholdPercent, 1, 100},
		{"circuitBreaker", "waitDurationInOpenStateSeconds"}: {&breaker.WaitDurationInOpenStateSeconds, 1, 3_600},
		{"circuitBreaker", "slidingWindowSeconds"}:           {&breaker.SlidingWindowSeconds, 1, 3_600},
		{"circuitBreaker", "minimumNumberOfCalls"}:           {&breaker.MinimumNumberOfCalls, 1, 10_000},
		{"circuitBreaker", "permittedCallsInHalfOpenState"}:  {&breaker.PermittedCallsInHalfOpenState, 1, 1_000},
		{"measurement", "horizonSeconds"}:                    {&t.HorizonSeconds, 1, 86_400},
	}
}

// Parse reads a tuning.json. Absent keys keep their defaults. Invalid JSON and schema violations are errors.
func Parse(content []byte, defaults Settings) (Tuning, error) {
	if len(content) > maxFileBytes || !utf8.Valid(content) {
		return Tuning{}, fmt.Errorf("tuning.json must be valid UTF-8 of at most %d bytes", maxFileBytes)
	}
	tuning := Tuning{Settings: defaults}
	if err := tuning.read("", content, tuning.leaves()); err != nil {
		return Tuning{}, err
	}
	if tuning.Generation == 0 {
		return Tuning{}, fmt.Errorf("generation is missing")
	}
	return tuning, nil
}

func (t *Tuning) read(section string, raw []byte, leaves map[[2]string]leaf) error {
	var found map[string]json.RawMessage // encoding/json matches the fields of structs in any case
	err := json.Unmarshal(raw, &found)
	if err != nil || found == nil {
		return fmt.Errorf("tuning.json %s must be an object: %.40q (%v)", section, raw, err)
	}
	for key, value := range found {
		if each, known := leaves[[2]string{section, key}]; known {
			err = set(key, value, each)
		} else if section == "" && slices.Contains(sections, key) {
			err = t.read(key, value, leaves)
		} else {
			t.Unknown = append(t.Unknown, strings.TrimPrefix(section+"."+key, "."))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func set(key string, raw json.RawMessage, target leaf) error {
	// JSON has one number type, so 12.0 is 12. Strings, booleans and null are rejected.
	number, err := strconv.ParseFloat(string(raw), 64)
	if err != nil || number != math.Trunc(number) {
		return fmt.Errorf("%s must be a whole number, not %.40q", key, raw)
	}
	if number < float64(target.minimum) || number > float64(target.maximum) {
		return fmt.Errorf("%s must be from %d to %d, not %s", key, target.minimum, target.maximum, raw)
	}
	*target.value = int64(number)
	return nil
}

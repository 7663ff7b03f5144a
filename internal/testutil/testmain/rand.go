package testmain

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
)

// Seed is the seed of random choices: 1, or the number in GAVEL_SEED. It panics on any other text.
func Seed() uint64 {
	text := os.Getenv("GAVEL_SEED")
	if text == "" {
		return 1
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		panic("GAVEL_SEED: " + err.Error())
	}
	return seed
}

// seedProperties makes [Seed] the seed of property tests, unless -rapid.seed names another.
func seedProperties() error {
	seed := flag.Lookup("rapid.seed")
	if seed == nil || seed.Value.String() != "0" {
		return nil
	}
	return seed.Value.Set(strconv.FormatUint(Seed(), 10))
}

// NewRand returns a generator that starts at [Seed] and is safe for concurrent use.
func NewRand() *rand.Rand { return rand.New(&lockedSource{source: rand.NewPCG(Seed(), 0)}) }

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

package access

import (
	"math"
	"sync"

	"golang.org/x/time/rate"
)

// maxLimiters limits the rate limiters in memory, because a wildcard rule can match many
// principals. At the limit, all limiters are discarded.
const maxLimiters = 10_000

// rateLimiters holds one rate limiter for each principal.
type rateLimiters struct {
	mu          sync.Mutex
	byPrincipal map[string]*rate.Limiter
}

func (l *rateLimiters) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byPrincipal = nil
}

// limiterFor returns the limiter of a principal. The burst size is one second's worth of calls.
func (l *rateLimiters) limiterFor(principal string, perSecond float64) *rate.Limiter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if limiter := l.byPrincipal[principal]; limiter != nil {
		return limiter
	}
	if l.byPrincipal == nil || len(l.byPrincipal) >= maxLimiters {
		l.byPrincipal = map[string]*rate.Limiter{}
	}
	limiter := rate.NewLimiter(rate.Limit(perSecond), int(math.Ceil(perSecond)))
	l.byPrincipal[principal] = limiter
	return limiter
}

package judge

import (
	"testing"

	"mezzo/test/tools/mutate/testdata/rules"
)

func check(t *testing.T, ok bool) {
	if !ok {
		t.Fail()
	}
}

func TestAdmit(t *testing.T) {
	t.Run("adult (18)", func(t *testing.T) { check(t, rules.Admit(18, true, true)) })
	t.Run("child", func(t *testing.T) { check(t, !rules.Admit(5, true, true)) })
	t.Run("unchecked", func(t *testing.T) { rules.Admit(30, false, true) })
}

// The second subtest depends on the first.
func TestDrain(t *testing.T) {
	c := rules.Counter{Left: 2}
	t.Run("drain", func(t *testing.T) { c.Drain() })
	t.Run("check", func(t *testing.T) { check(t, c.Left == 0) })
}

func TestSign(t *testing.T) { check(t, rules.Sign(0) == 0) }

func TestBuffer(t *testing.T) { rules.Buffer() }

func TestLater(t *testing.T) { check(t, !rules.Admit(30, true, false)) }

func TestBroken(t *testing.T) { t.Fail() }

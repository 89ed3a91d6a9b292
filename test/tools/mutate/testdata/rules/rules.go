// Package rules is mutated by the tests of test/tools/mutate.
package rules

func Admit(age int, member, open bool) bool {
	return age >= 18 && member &&
		open
}

type Counter struct{ Left, calls int }

func (c *Counter) Drain() {
	c.calls++
	c.calls++
	for c.Left > 0 {
		c.Left -= 1
	}
}

var Sign = func(n int) int {
	const always = 1 < 2 || false
	switch {
	case n < 0:
		return -1
	}
	if n <= 0 || n == 99 {
		return 0
	}
	println(n)
	panic(always)
}

func Buffer() []byte {
	size := 3 << 30
	size = 1
	return make([]byte, size)
}

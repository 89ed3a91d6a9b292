package main

import (
	"bytes"
	"fmt"
	"math"

	"mezzo/test/bench/frameworks/record"
)

// The sizes of a chart, in pixels.
const (
	panelWidth, panelHeight = 280, 180
	marginLeft, marginTop   = 44, 30
	chartHeight             = marginTop + panelHeight + 56
)

// colors has one color for each job. They differ also for readers with a color vision deficiency.
var colors = []string{"#e69f00", "#cc79a7", "#009e73", "#0072b2", "#56b4e9"}

// draw returns an SVG with the CPUs of each job over time, for several runs side by side on the same scale.
func draw(s *scenario, runs []*record.Result) []byte {
	chartWidth, end := max(2, len(runs))*(marginLeft+panelWidth)+20, 0.0
	for _, r := range runs {
		end = max(end, math.Ceil(r.Total()/20)*20)
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12">`+"\n<title>%[3]s: CPUs of each framework over time</title>\n"+
		`<rect width="100%%" height="100%%" fill="white"/>`+"\n", chartWidth, chartHeight, s.title)
	for i, r := range runs {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", marginLeft+i*(marginLeft+panelWidth), marginTop)
		drawPanel(&b, s, r, end)
		b.WriteString("</g>\n")
	}
	for i, j := range s.jobs {
		x, y := marginLeft+i*100, chartHeight-22
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="12" height="12" fill="%s"/><text x="%d" y="%d">%s</text>`+"\n",
			x, y, colors[i], x+17, y+10, j.Name)
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// drawPanel draws the axes and the stacked allocations of one run. end is the time at the right edge.
func drawPanel(b *bytes.Buffer, s *scenario, r *record.Result, end float64) {
	cpus := len(s.jobs) * agentCPUs
	x := func(seconds float64) float64 { return seconds / end * panelWidth }
	y := func(allocated float64) float64 { return panelHeight * (1 - allocated/float64(cpus)) }
	fmt.Fprintf(b, `<text y="-12" font-weight="bold">%s: done after %.0f s</text><text x="-6" y="-12" text-anchor="end">CPUs</text>`+"\n",
		r.Setup, r.Total())
	for n := 0; n <= cpus; n += agentCPUs {
		fmt.Fprintf(b, `<path d="M0 %.0[1]fh%[2]d" stroke="#ddd"/><text x="-6" y="%.0[1]f" dy="4" text-anchor="end">%[3]d</text>`+"\n",
			y(float64(n)), panelWidth, n)
	}
	for t := 0.0; t <= end; t += 20 {
		fmt.Fprintf(b, `<text x="%.0f" y="%d" text-anchor="middle">%.0f s</text>`+"\n", x(t), panelHeight+16, t)
	}
	// Each area is the sum of a job and those before it. The largest is drawn first, and the others cover it.
	for top := len(s.jobs) - 1; top >= 0; top-- {
		fmt.Fprintf(b, `<path fill="%s" d="M0 %d`, colors[top], panelHeight)
		last := 0.0
		for _, sample := range r.Samples {
			sum := 0.0
			for _, j := range s.jobs[:top+1] {
				sum += sample.CPUs[j.Name]
			}
			if sum != last {
				fmt.Fprintf(b, "H%.1fV%.0f", x(sample.At), y(sum))
			}
			last = sum
		}
		fmt.Fprintf(b, `H%.1fV%dz"/>`+"\n", x(r.Total()), panelHeight)
	}
	if s.loss != nil {
		fmt.Fprintf(b, `<path d="M%.0f 0V%d" stroke="black" stroke-dasharray="4"/><text x="%.0[1]f" dx="4" y="14">an agent dies</text>`+"\n",
			x(float64(s.loss.at)), panelHeight)
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
)

// products are the inputs of the array, one for each element. At most four elements fit on the machine, so some always wait.
var products = []string{"apples", "bread", "cheese", "dates", "eggs", "figs"}

// jobScript is the command of each element. No fixed amount of work would both outlast a slow machine's steps, and end soon on a
// fast machine. The loop also proves that the site does not wait for an element to end, because otherwise neither would go on.
const jobScript = `# Stay busy until the site has a fourth replica, so that the queue is still full when the site scales up.
for cpu in $(seq $(nproc)); do yes >/dev/null & done
until wget -qO /dev/null shop-web-4.mezzo.internal:8000 2>/dev/null; do sleep 1; done
# Turn this element's input into its result.
mkdir out
tr a-z A-Z <in/$MEZZO_ARRAY_INDEX.txt >out/label.txt
`

// lendingPatience is how long the demo waits for the site's CPUs on a machine that other programs keep busy.
const lendingPatience = 40 * time.Second

// borrow submits the array from its directory, and waits until it runs on CPUs that the site has reserved.
func (s *scenario) borrow(ctx context.Context) error {
	heading("3. The site is nearly idle, so an array of %d jobs borrows its CPUs", len(products))
	err := s.write("labels/job.sh", jobScript)
	for i, p := range products {
		err = errors.Join(err, s.write(fmt.Sprintf("labels/in/%d.txt", i), p+"\n"))
	}
	if err != nil {
		return err
	}
	s.cd("labels")
	if err := s.shell(ctx, "cat job.sh"); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "run", "-d", "--name", "labels", "--upload", "--array", strconv.Itoa(len(products)), "--preemptible",
		"--cpus", s.size(), "--mem", "32M", "--network", "shop_default", image, "sh", "job.sh"); err != nil {
		return err
	}
	note("The jobs of an array are called elements. Each asks for %.0f %% of the CPUs.", 100*taskShare)
	note("The agent lends the site's CPUs once it has measured that they are idle. The demo shortens that from a minute to seconds.")
	note("Every two seconds, a row shows who uses the CPUs, and the median time in which the visitor got the home page.")
	began := time.Now()
	m, err := s.chart(ctx, 3, "the array borrows the site's idle CPUs", func(m measurement) bool {
		isBusy := time.Since(began) > lendingPatience && m.otherCPUs > taskShare*m.totalCPUs
		return m.array.used > 0 && m.site.used < m.site.allocated/2 && (m.isOversubscribed() || isBusy)
	})
	if err != nil {
		return err
	}
	if m.isOversubscribed() {
		note("The site has reserved %s of the CPUs, and the array has borrowed %s. That is %s of one machine.",
			m.percent(m.site.allocated), m.percent(m.array.allocated), m.percent(m.site.allocated+m.array.allocated))
	} else {
		note("Other programs use %s of this machine's CPUs, so the site's share is not idle after all.", m.percent(m.otherCPUs))
		note("The array has borrowed only the %s that the site has not reserved.", m.percent(m.array.allocated))
	}
	return nil
}

// array returns the state of the array, or an error if an element has ended.
func (s *scenario) array(ctx context.Context) (*services.OneOff, error) {
	queue, err := s.api.Services().Queue(ctx, "" /* team */, "" /* array */)
	if err != nil {
		return nil, err
	}
	if len(queue.Jobs) != 1 {
		return nil, fmt.Errorf("the queue lists %d jobs, instead of the array", len(queue.Jobs))
	}
	job := &queue.Jobs[0]
	if job.Array.Succeeded+job.Array.FailedCount > 0 {
		return nil, fmt.Errorf("an element has ended before the site has scaled up: %+v", job.Array)
	}
	return job, nil
}

// scale adds a replica to the site while elements wait for capacity.
func (s *scenario) scale(ctx context.Context) error {
	heading("5. The queue is full, and the site still scales up at once")
	if err := poll(ctx, func(ctx context.Context) error {
		job, err := s.array(ctx)
		if err == nil && (job.Array.Launched == 0 || job.Place != 1 || job.WaitReason != reasons.NoRoom) {
			return fmt.Errorf("the queue is not full: %d elements run, and the next waits for %q", job.Array.Launched, job.WaitsFor)
		}
		return err
	}); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "queue"); err != nil {
		return err
	}
	note("The array has the default PRIORITY, and the first PLACE among the waiting jobs. Too few CPUs are idle for its next element.")
	if err := s.mezzo(ctx, "scale", fmt.Sprint("web=", replicas+1)); err != nil {
		return err
	}
	if _, err := s.checkSite(ctx, replicas+1); err != nil {
		return err
	}
	note("The new replica did not wait for an element to end.")
	return nil
}

// fetch waits for the array, copies its results, and compares them with the inputs.
func (s *scenario) fetch(ctx context.Context) error {
	heading("6. The array ends, and its results come back")
	if err := s.mezzo(ctx, "queue", "wait", "labels"); err != nil {
		return err
	}
	if err := s.mezzo(ctx, "cp", "labels:out", "results"); err != nil {
		return err
	}
	for i, p := range products {
		name := fmt.Sprintf("results/%d/label.txt", i)
		got, err := os.ReadFile(filepath.Join(s.dir, name))
		if err != nil {
			return err
		}
		if want := strings.ToUpper(p) + "\n"; string(got) != want {
			return fmt.Errorf("%s contains %q, instead of %q", name, got, want)
		}
	}
	return s.shell(ctx, "grep . results/*/label.txt")
}

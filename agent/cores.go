package agent

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/isolator/cores"
)

// offerCores adds the machine's exclusive cores to the resources in info, unless flagValue, the value of --resources, names them. If the
// agent then has any, it also adds the attribute that says what one costs.
//
// Errors: errs.Invalid if flagValue has more than the agent can give.
func offerCores(info *v1.AgentInfo, flagValue string, m cores.Machine) error {
	total, err := resources.FromProto(info.GetResources())
	if err != nil {
		return err
	}
	count, costMilli := m.Offer(total.CPUMilli())
	if _, listed, _ := resources.ParseWithNames(flagValue, "*"); !slices.Contains(listed, resources.ExclusiveCores) {
		total = total.Add(resources.MustParse(fmt.Sprintf("%s:%d", resources.ExclusiveCores, count)))
	}
	offered := total.Total(resources.ExclusiveCores) // in thousandths
	switch {
	case offered%1000 != 0 || offered > resources.Scalar(count)*1000:
		return fmt.Errorf("--resources has %s:%v, but this agent can give %d: give a whole number up to that, or leave it out: %w",
			resources.ExclusiveCores, offered, count, errs.Invalid)
	case slices.ContainsFunc(info.GetAttributes(), isCoreCost):
		return fmt.Errorf("attribute %s is reserved: remove it from --attributes: %w", resources.CoreCostAttribute, errs.Invalid)
	case offered == 0:
		return nil
	}
	info.Resources = total.Proto()
	info.Attributes = append(info.Attributes, &v1.Attribute{
		Name: new(resources.CoreCostAttribute), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: new(float64(costMilli) / 1000)},
	})
	return nil
}

func isCoreCost(a *v1.Attribute) bool { return a.GetName() == resources.CoreCostAttribute }

// coreCost returns the CPUs that an agent charges for an exclusive core, or 0 if it offers none.
func coreCost(info *v1.AgentInfo) resources.Scalar {
	i := slices.IndexFunc(info.GetAttributes(), isCoreCost)
	if i < 0 {
		return 0
	}
	cost, _ := resources.ScalarOf(info.Attributes[i].GetScalar().GetValue()) // offerCores has made it
	return cost
}

// idleCoreMilli returns the thousandths of CPUs that are idle on the container's exclusive cores. No other task can use them.
func (p samplePair) idleCoreMilli() int64 {
	if p.c.Limits.Cores == 0 {
		return 0
	}
	return max(0, p.c.Limits.CPURequestMilli-usedMilli(*p.before, *p.after))
}

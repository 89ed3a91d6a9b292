package launch

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/secrets"
)

// secretValue looks up s among the values that came with the task. If values is nil, they were lost
// in an agent restart. It then returns an empty value so that planning can finish, and
// Plan.SecretsLost prevents the launch.
//
// Errors: errs.Unsupported if the value is missing; errs.Invalid if s is nil.
func secretValue(s *v1.Secret, values secrets.Values) ([]byte, error) {
	if s == nil {
		return nil, invalid("its secret is missing")
	}
	value, ok := values.Of(s)
	if !ok && values != nil {
		return nil, unsupported("only masters know secrets by name: launch it through the master, or send the value")
	}
	return value, nil
}

// variableValue returns the value of an environment variable, which is either literal or a secret.
func variableValue(v *v1.Environment_Variable, values secrets.Values) (string, error) {
	switch v.GetType() {
	case v1.Environment_Variable_VALUE:
		return v.GetValue(), nil
	case v1.Environment_Variable_SECRET:
		value, err := secretValue(v.GetSecret(), values)
		return string(value), err
	default:
		return "", unsupported("type %s is not known", v.GetType())
	}
}

package dockerrun

import (
	"encoding/csv"
	"path"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/lazy"
	"mezzo/containerizer/settings"
)

// volumeName matches the names that docker accepts for volumes.
var volumeName = lazy.Regexp(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,127}$`)

// CheckVolumeName returns an error unless name is valid for a named volume.
func CheckVolumeName(name string) error {
	if !volumeName().MatchString(name) {
		return invalid("%.60q is not the name of a volume: use 1 to 128 letters, digits, and _ . - after the first", name)
	}
	return nil
}

// parseVolume parses the value of docker run's --volume, [source:]target[:options], and adds the
// volume to o.
func parseVolume(o *Options, value string) error {
	parts := strings.Split(value, ":")
	if len(parts) > 3 || slices.Contains(parts, "") {
		return invalid("%.80q is not [source:]target[:options]", value)
	}
	if len(parts) == 1 {
		parts = []string{"", parts[0]} // only a target: an anonymous volume
	}
	v := Volume{Target: parts[1]}
	if err := v.setSource(parts[0]); err != nil {
		return err
	}
	if len(parts) == 3 {
		for opt := range strings.SplitSeq(parts[2], ",") {
			switch opt {
			case "rw", "z", "Z", "private", "rprivate", "cached", "delegated", "consistent": // accepted and ignored
			case "ro":
				v.ReadOnly = true
			case "nocopy":
				v.NoCopy = true
			default:
				return unsupported("option %.40q of a volume is not supported, only ro, rw and nocopy", opt)
			}
		}
	}
	return o.addVolume(v)
}

// setSource interprets an absolute source as a path on the host, and any other source as the name of
// a volume. An empty source leaves the volume anonymous.
func (v *Volume) setSource(source string) error {
	switch {
	case source == "":
		return nil
	case path.IsAbs(source):
		v.HostPath = path.Clean(source)
		return nil
	}
	v.Name = source
	return CheckVolumeName(source)
}

func (o *Options) addVolume(v Volume) error {
	if !path.IsAbs(v.Target) {
		return invalid("%.60q is not an absolute path in the container", v.Target)
	}
	o.Volumes = append(o.Volumes, v)
	return nil
}

// parseMount parses the value of --mount, a CSV record such as type=bind,source=/a,target=/b, and
// adds a volume or a tmpfs to o.
func parseMount(o *Options, value string) error {
	fields, err := csv.NewReader(strings.NewReader(value)).Read()
	if err != nil {
		return invalid("%.80q is not a list such as type=bind,source=/a,target=/b", value)
	}
	// The fields may come in any order, so collect them all before interpreting the type.
	var (
		kind         = "volume" // the default type
		v            Volume
		source       string
		tmpfsOptions []string
	)
	for _, f := range fields {
		key, val, hasValue := strings.Cut(f, "=")
		switch strings.ToLower(key) {
		case "type":
			kind = strings.ToLower(val)
		case "source", "src":
			source = val
		case "target", "dst", "destination":
			v.Target = val
		case "readonly", "ro":
			if v.ReadOnly, err = parseMountFlag(val, hasValue); err != nil {
				return err
			}
		case "volume-nocopy":
			if v.NoCopy, err = parseMountFlag(val, hasValue); err != nil {
				return err
			}
		case "volume-driver":
			if val != "local" {
				return unsupported("volume-driver %.40q is not supported, only local", val)
			}
		case "tmpfs-size":
			n, err := parseBytes(val)
			if err != nil {
				return err
			}
			tmpfsOptions = append(tmpfsOptions, "size="+strconv.FormatInt(n, 10))
		case "tmpfs-mode":
			if _, err := strconv.ParseUint(val, 8, 12); err != nil { // a file mode has 12 bits
				return invalid("tmpfs-mode %.40q is not an octal mode such as 1777", val)
			}
			tmpfsOptions = append(tmpfsOptions, "mode="+val)
		case "bind-propagation":
			if val != "private" && val != "rprivate" {
				return unsupported("bind-propagation %.40q is not supported, only rprivate", val)
			}
		case "consistency": // accepted and ignored
		default:
			return unsupported("%.40q is not supported", key)
		}
	}
	switch kind {
	case "bind":
		if !path.IsAbs(source) {
			return invalid("source %.60q of type=bind is not an absolute path", source)
		}
	case "volume":
		if path.IsAbs(source) {
			return invalid("source %.60q of type=volume is a path: want a name, or type=bind", source)
		}
	case "tmpfs":
		if source != "" {
			return invalid("type=tmpfs must not have a source")
		}
		if v.ReadOnly {
			tmpfsOptions = append(tmpfsOptions, "ro")
		}
		return o.addTmpfs(v.Target, tmpfsOptions)
	default:
		return unsupported("type=%.40s is not supported, only bind, volume and tmpfs", kind)
	}
	if err := v.setSource(source); err != nil {
		return err
	}
	return o.addVolume(v)
}

// parseMountFlag parses a boolean field of --mount. A bare key, such as "readonly", means true.
func parseMountFlag(value string, hasValue bool) (bool, error) {
	if !hasValue {
		return true, nil
	}
	v, err := strconv.ParseBool(value)
	if err != nil {
		return false, invalid("%.40q is neither true nor false", value)
	}
	return v, nil
}

// parseTmpfs parses the value of --tmpfs, /path[:options], and adds the tmpfs to o.
func parseTmpfs(o *Options, value string) error {
	target, list, _ := strings.Cut(value, ":")
	var options []string
	for opt := range strings.SplitSeq(list, ",") {
		name, v, _ := strings.Cut(opt, "=")
		switch name {
		case "": // no options, or an extra comma
		case "rw", "ro", "exec", "noexec", "nosuid", "nodev":
			if v != "" {
				return invalid("option %.40q does not take a value", opt)
			}
			options = append(options, name)
		case "size":
			n, err := parseBytes(v)
			if err != nil {
				return err
			}
			options = append(options, "size="+strconv.FormatInt(n, 10))
		case "mode", "uid", "gid":
			base := 10
			if name == "mode" {
				base = 8
			}
			if _, err := strconv.ParseUint(v, base, 32); err != nil {
				return invalid("option %.40q must have a numeric value", opt)
			}
			options = append(options, opt)
		default:
			return unsupported("option %.40q of tmpfs is not supported, only ro, exec, size, mode, uid and gid", opt)
		}
	}
	return o.addTmpfs(target, options)
}

func (o *Options) addTmpfs(target string, options []string) error {
	if !path.IsAbs(target) || path.Clean(target) == "/" {
		return invalid("%.60q is not an absolute path in the container", target)
	}
	o.Tmpfs = append(o.Tmpfs, settings.Tmpfs{Target: path.Clean(target), Options: options})
	return nil
}

// Command sbom prints the software bill of materials of a release, in CycloneDX's JSON format.
//
//	sbom VERSION LICENSES BINARY…
//
// It lists what is really in the release: the Go modules that the linker recorded in each BINARY, and the libraries of
// the web page, which its bundler listed in the file LICENSES. LICENSES is empty for a file without the page. The output
// has no time and no serial number, so it is reproducible.
package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

func main() {
	err := errors.New("usage: sbom VERSION LICENSES BINARY…")
	if len(os.Args) > 2 {
		err = write(os.Stdout, os.Args[1], os.Args[2], os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

// bundledPattern matches a heading of the bundler's file, such as "## @xterm/xterm - 6.0.0 (MIT)".
var bundledPattern = regexp.MustCompile(`(?m)^## (\S+) - (\S+) \((.+)\)$`)

func write(w io.Writer, version, licenses string, binaries []string) error {
	components := make(map[string]cdx.Component) // by package URL
	add := func(kind, name, version string, licenses *cdx.Licenses) {
		url := fmt.Sprintf("pkg:%s/%s@%s", kind, strings.ReplaceAll(name, "@", "%40"), strings.ReplaceAll(version, "+", "%2B"))
		components[url] = cdx.Component{
			BOMRef: url, PackageURL: url, Type: cdx.ComponentTypeLibrary, Name: name, Version: version, Licenses: licenses,
		}
	}
	for _, file := range binaries {
		info, err := buildinfo.ReadFile(file)
		if err != nil {
			return err
		}
		add("golang", "stdlib", strings.TrimPrefix(strings.Fields(info.GoVersion)[0], "go"), nil)
		for _, module := range info.Deps {
			add("golang", module.Path, module.Version, nil)
		}
	}
	bundled, err := readBundled(licenses)
	if err != nil {
		return err
	}
	for _, m := range bundled {
		add("npm", m[1], m[2], &cdx.Licenses{{Expression: m[3]}})
	}

	urls := slices.Sorted(maps.Keys(components))
	list := []cdx.Component{}
	for _, url := range urls {
		list = append(list, components[url])
	}
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Component: &cdx.Component{
		BOMRef: "mezzo", Type: cdx.ComponentTypeApplication, Name: "mezzo", Version: version, Licenses: &cdx.Licenses{{Expression: "Apache-2.0"}},
	}}
	bom.Components = &list
	bom.Dependencies = &[]cdx.Dependency{{Ref: "mezzo", Dependencies: &urls}}
	return cdx.NewBOMEncoder(w, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_5)
}

// readBundled returns the matches of bundledPattern in a file, or none if its path is empty.
func readBundled(path string) ([][]string, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	bundled := bundledPattern.FindAllStringSubmatch(string(text), -1)
	if len(bundled) == 0 {
		return nil, fmt.Errorf("%s lists no library: has its format changed?", path)
	}
	return bundled, nil
}

package main

import "k8s.io/apimachinery/pkg/api/resource"

type quantityParams struct {
	Text string `json:"text"`
}

// quantityResult describes a parsed quantity. Its numbers are encoded as strings, because they may be too large for a
// JavaScript number.
type quantityResult struct {
	Text   string          `json:"text"`
	Format resource.Format `json:"format"`
	Units  int64           `json:"units,string"`
	Millis int64           `json:"millis,string"`
}

func quantity(params quantityParams) (*quantityResult, error) {
	parsed, err := resource.ParseQuantity(params.Text)
	if err != nil {
		return nil, err
	}
	return &quantityResult{canonical(parsed), parsed.Format, parsed.Value(), parsed.MilliValue()}, nil
}

// canonical returns the canonical form of a quantity. The String method is not used, because it may return the original
// text.
func canonical(quantity resource.Quantity) string {
	number, suffix := quantity.CanonicalizeBytes(nil)
	return string(number) + string(suffix)
}

type quantityPair struct {
	A string `json:"a"`
	B string `json:"b"`
}

type combinedQuantities struct {
	Sum        string `json:"sum"`
	Difference string `json:"difference"`
	Comparison int    `json:"comparison"`
}

func combineQuantities(pair quantityPair) (*combinedQuantities, error) {
	a, err := resource.ParseQuantity(pair.A)
	if err != nil {
		return nil, err
	}
	b, err := resource.ParseQuantity(pair.B)
	if err != nil {
		return nil, err
	}
	sum, difference := a.DeepCopy(), a.DeepCopy()
	sum.Add(b)
	difference.Sub(b)
	return &combinedQuantities{canonical(sum), canonical(difference), a.Cmp(b)}, nil
}

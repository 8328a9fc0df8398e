package store

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func kinds() (all []Kind) {
	for _, d := range declarations {
		all = append(all, d.kind)
	}
	return all
}

// fill sets every field below v to a random value, so that tests notice any field that is lost.
func fill(t *testing.T, rng *rand.Rand, v reflect.Value) {
	t.Helper()
	switch v.Type() {
	case reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(rng.Int64N(1<<32), rng.Int64N(1e9)).UTC()))
		return
	case reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(addr(rng)))
		return
	case reflect.TypeFor[netip.Prefix]():
		v.Set(reflect.ValueOf(netip.PrefixFrom(addr(rng), rng.IntN(33))))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprint("s", rng.Uint32()))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1 + rng.Int64N(100))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1 + rng.Uint64N(100))
	case reflect.Float32, reflect.Float64:
		v.SetFloat(float64(rng.IntN(100)) / 4)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, rng, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range 2 {
			fill(t, rng, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		k, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(t, rng, k)
		fill(t, rng, e)
		v.SetMapIndex(k, e)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Tag.Get("json") != "-" {
				fill(t, rng, v.Field(i))
			}
		}
	default:
		t.Fatalf("no value for a %s", v.Type())
	}
}

func addr(rng *rand.Rand) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(rng.IntN(256)), byte(rng.IntN(256)), byte(rng.IntN(256))})
}

func filled(t *testing.T, rng *rand.Rand, k Kind) Object {
	t.Helper()
	o, err := newObject(k)
	if err != nil {
		t.Fatal(err)
	}
	fill(t, rng, reflect.ValueOf(o).Elem())
	if c, ok := o.(*Cluster); ok {
		c.Level = Capability // batches with a higher one are refused
	}
	return o
}

func newRand(t *testing.T) *rand.Rand {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 1))
}

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}

func roundTrip(t *testing.T, b Batch) Batch {
	t.Helper()
	data, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	out, err := DecodeBatch(data)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestEncodeObjects(t *testing.T) {
	rng := newRand(t)
	for _, k := range kinds() {
		o := filled(t, rng, k)
		in := Batch{Time: time.Now().UTC(), Changes: []Change{
			{Action: Create, Kind: k, Key: o.Key(), Object: o},
			{Action: Remove, Kind: k, Key: o.Key(), Base: 7},
		}}
		out := roundTrip(t, in)
		same(t, string(k), out.Changes[0].Object, o)
		if got := out.Changes[1]; got.Action != Remove || got.Base != 7 || got.Object != nil || !out.Time.Equal(in.Time) {
			t.Errorf("%s: %+v at %s", k, got, out.Time)
		}
	}
}

// An update that was encoded and decoded must have the same result for any combination of
// changed, unchanged and cleared fields.
func TestEncodeUpdatesAsPatches(t *testing.T) {
	rng := newRand(t)
	for _, k := range kinds() {
		old, other := filled(t, rng, k), filled(t, rng, k)
		layout := layoutOf(reflect.TypeOf(old).Elem())
		updates := 200
		if testing.Short() {
			updates = 10
		}
		for range updates {
			next := old.clone()
			v, from := reflect.ValueOf(next).Elem(), reflect.ValueOf(other).Elem()
			for _, f := range layout.fields {
				switch {
				case f.name == "ID": // the key of most objects
				case rng.IntN(4) == 0:
					v.FieldByIndex(f.index).Set(from.FieldByIndex(f.index))
				case rng.IntN(8) == 0:
					v.FieldByIndex(f.index).SetZero()
				}
			}
			out := roundTrip(t, Batch{Changes: []Change{
				{Action: Update, Kind: k, Key: old.Key(), Base: Version(old), Object: next, old: old},
			}})
			if out.Changes[0].patch == nil {
				t.Fatalf("%s: the update is not a patch", k)
			}
			same(t, string(k), out.Changes[0].result(old), next)
		}
	}
}

func TestNoPatchForAnotherVersion(t *testing.T) {
	old := filled(t, newRand(t), KindTask)
	next := old.clone()
	next.meta().Version.Index++
	out := roundTrip(t, Batch{Changes: []Change{
		{Action: Update, Kind: KindTask, Key: next.Key(), Base: Version(next), Object: next, old: old},
	}})
	if out.Changes[0].Object == nil {
		t.Error("the patch is based on another version of the object")
	}
}

func TestDecodeInvalidBatch(t *testing.T) {
	o := filled(t, newRand(t), KindNode)
	good, err := Batch{Changes: []Change{{Action: Create, Kind: KindNode, Key: o.Key(), Object: o}}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for n := range good {
		if _, err := DecodeBatch(good[:n]); err == nil {
			t.Fatalf("decoded a batch from the first %d of %d bytes", n, len(good))
		}
	}
	wrong, err := Batch{Changes: []Change{{Action: Create, Kind: KindNode, Key: "other", Object: o}}}.Encode()
	if err == nil {
		_, err = DecodeBatch(wrong)
	}
	if err == nil {
		t.Error("decoded a change with the body of another node")
	}
}

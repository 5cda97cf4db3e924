#!/bin/sh
# Generates packages/foundation/wire/gen from proto/: static code without reflection or conversions, minified. Every process
# loads wire.js, and nobody reads it; the other files are loaded only by those who write those formats.
set -eu
cd "$(dirname "$0")/../../../.."
mkdir -p packages/foundation/wire/gen

# generate NAME FILE…
generate() {
  out=packages/foundation/wire/gen/$1
  root=flotilla-$1
  shift
  node_modules/.bin/pbjs -t static-module -w esm -r "$root" --keep-case --force-long \
    --no-verify --no-delimited --no-typeurl --no-convert -p proto --dts -o "$out.js" "$@"
  node_modules/.bin/esbuild "$out.js" --minify --allow-overwrite --log-level=warning --outfile="$out.js"
  # A 64-bit field is a Long once decoded; an encoder takes a plain number as well.
  sed -i.bak 's/?: (Long|null)/?: (Long|number|null)/; s/?: (Long\[\]|null)/?: ((Long|number)[]|null)/' "$out.d.ts"
  rm "$out.d.ts.bak"
}

# What messages and services consist of, as data: the JSON form of messages is made from it.
{
  printf 'export const descriptor = '
  node_modules/.bin/pbjs -t json --keep-case -p proto proto/etcd/*.proto
} >packages/foundation/wire/gen/descriptor.js
printf 'export declare const descriptor: unknown;\n' >packages/foundation/wire/gen/descriptor.d.ts

# The same files as descriptors, for server reflection.
(cd proto && node ../packages/foundation/wire/scripts/file-descriptors.js etcd/*.proto grpc/*.proto flotilla/*.proto) >packages/foundation/wire/gen/file-descriptors.js
printf 'export declare const filesJson: string;\n' >packages/foundation/wire/gen/file-descriptors.d.ts

generate wire proto/etcd/*.proto proto/grpc/health.proto proto/flotilla/*.proto
generate reflection proto/grpc/reflection.proto
generate openapi proto/openapi/*.proto
generate cri proto/cri/*.proto proto/containerd/*.proto
generate csi proto/csi/*.proto
generate device-plugin proto/deviceplugin/*.proto

#!/bin/sh
# Generates packages/foundation/wire/gen from the files in proto/. The output is static code without reflection or
# conversion methods. It is minified because every process loads wire.js and no person reads it. The other generated
# files are loaded only by the components that use those protocols.
set -eu
cd "$(dirname "$0")/../../../.."
mkdir -p packages/foundation/wire/gen

# Generates NAME.js and NAME.d.ts from the given proto files. Usage: generate NAME FILE…
generate() {
  out=packages/foundation/wire/gen/$1
  root=flotilla-$1
  shift
  node_modules/.bin/pbjs -t static-module -w esm -r "$root" --keep-case --force-long \
    --no-verify --no-delimited --no-typeurl --no-convert -p proto --dts -o "$out.js" "$@"
  # npm 11.17 does not link a package into node_modules/.bin if its install script is denied.
  node_modules/esbuild/bin/esbuild "$out.js" --minify --allow-overwrite --log-level=warning --outfile="$out.js"
  # A decoded 64-bit field is always a Long, but the encoders also accept a plain number, so their input types are
  # widened.
  sed -i.bak 's/?: (Long|null)/?: (Long|number|null)/; s/?: (Long\[\]|null)/?: ((Long|number)[]|null)/' "$out.d.ts"
  rm "$out.d.ts.bak"
}

# Generates a JSON description of the etcd messages and services, which is used to convert messages to and from JSON.
{
  printf 'export const descriptor = '
  node_modules/.bin/pbjs -t json --keep-case -p proto proto/etcd/*.proto
} >packages/foundation/wire/gen/descriptor.js
printf 'export declare const descriptor: unknown;\n' >packages/foundation/wire/gen/descriptor.d.ts

# Generates the file descriptors that gRPC server reflection returns for the served proto files.
(cd proto && node ../packages/foundation/wire/scripts/file-descriptors.js etcd/*.proto grpc/*.proto flotilla/*.proto) >packages/foundation/wire/gen/file-descriptors.js
printf 'export declare const filesJson: string;\n' >packages/foundation/wire/gen/file-descriptors.d.ts

generate wire proto/etcd/*.proto proto/grpc/health.proto proto/flotilla/*.proto
generate reflection proto/grpc/reflection.proto
generate openapi proto/openapi/*.proto
generate cri proto/cri/*.proto proto/containerd/*.proto
generate csi proto/csi/*.proto
generate dra proto/dra/*.proto
generate device-plugin proto/deviceplugin/*.proto

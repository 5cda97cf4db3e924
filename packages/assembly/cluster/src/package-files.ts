/** Paths of the files that ship in the npm package. */
import { existsSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** This module runs from `packages/assembly/cluster/dist/`, or bundled from `packages/cli/dist/bundle/`. */
const root = new URL(import.meta.url.replace(/packages\/(assembly\/cluster\/dist|cli\/dist\/bundle)\/[^/]+$/, ''));
const packageFile = (path: string): string => fileURLToPath(new URL(path, root));

export const packageFiles = {
  manifest: packageFile('package.json'),
  command: packageFile('packages/cli/bin/flotilla.js'),
  dashboard: packageFile('packages/cli/dist/bundle/dashboard'),
  /** The `kube-apiserver`, `etcd` and `kubectl` that envtest runs. */
  envtest: packageFile('packages/cli/envtest/'),
  example: packageFile('examples/web.yaml'),
  /** The include directory of the .proto files. */
  proto: packageFile('proto'),
} as const;

/** The config of a plain `flotilla up`. docs/decisions/the-default-cluster-is-small.md explains why. */
export const defaultConfigName = 'single';

export function shippedConfig(name: string): string {
  return packageFile(`cluster-configs/${name}.yaml`);
}

/** Resolves `--config`: a path, or the name of a shipped config such as `local`. A file of that name takes precedence. */
export const resolveConfigFile = (given: string): string => fileOrShipped(given, shippedConfig(given));

/** Resolves `--scheduler-config` in the same way: `packing` is shipped. */
export const resolveSchedulerConfigFile = (given: string): string =>
  fileOrShipped(given, shippedConfig(`schedulers/${given}`));

function fileOrShipped(given: string, shipped: string): string {
  if (!/^[a-z]+$/.test(given) || statSync(given, { throwIfNoEntry: false })?.isFile() === true) return given;
  return existsSync(shipped) ? shipped : given;
}

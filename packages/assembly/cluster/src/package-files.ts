/** Paths of the files that ship in the npm package. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/**
 * The root directory of the npm package. This module runs either from `packages/assembly/cluster/dist/` or, when
 * bundled, from `packages/cli/dist/bundle/`.
 */
const root = new URL(import.meta.url.replace(/packages\/(assembly\/cluster\/dist|cli\/dist\/bundle)\/[^/]+$/, ''));
const packageFile = (path: string): string => fileURLToPath(new URL(path, root));

export const packageFiles = {
  manifest: packageFile('package.json'),
  command: packageFile('packages/cli/bin/flotilla.js'),
  bundle: packageFile('packages/cli/dist/bundle/start.cjs'),
  dashboard: packageFile('packages/cli/dist/bundle/dashboard'),
  /** The directory with the `kube-apiserver`, `etcd` and `kubectl` executables that envtest runs. */
  envtest: packageFile('packages/cli/envtest/'),
  example: packageFile('examples/web.yaml'),
  /** The include directory of the .proto files. */
  proto: packageFile('proto'),
} as const;

export function readPackageVersion(): string {
  return (JSON.parse(readFileSync(packageFiles.manifest, 'utf8')) as { readonly version: string }).version;
}

/** The name of the config that `flotilla up` uses without `--config`. */
export const defaultConfigName = 'single';

export function shippedConfig(name: string): string {
  return packageFile(`cluster-configs/${name}.yaml`);
}

/**
 * Resolves the value of `--config`, which is a path or the name of a config shipped with Flotilla, such as `local`. An
 * existing file with that name takes precedence.
 */
export const resolveConfigFile = (given: string): string => fileOrShipped(given, shippedConfig(given));

/**
 * Resolves the value of `--scheduler-config`, which is a path or the name of a scheduler config shipped with Flotilla,
 * such as `packing`.
 */
export const resolveSchedulerConfigFile = (given: string): string =>
  fileOrShipped(given, shippedConfig(`schedulers/${given}`));

function fileOrShipped(given: string, shipped: string): string {
  if (!/^[a-z]+$/.test(given) || statSync(given, { throwIfNoEntry: false })?.isFile() === true) return given;
  return existsSync(shipped) ? shipped : given;
}

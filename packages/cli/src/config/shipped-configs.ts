/** The configs that come with the package, in `cluster-configs/`. A user of npm names one by a word, because its path is long. */
import { existsSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** The config that `up` uses by default. docs/decisions/the-default-cluster-is-small.md says why. */
export const defaultConfigName = 'single';

/** Returns the file that `--config` means: a path, or a word such as `local`. A file of that name wins over the package's config. */
export function configFileOf(given: string): string {
  if (!/^[a-z]+$/.test(given) || statSync(given, { throwIfNoEntry: false })?.isFile() === true) return given;
  const shipped = shippedConfig(given);
  return existsSync(shipped) ? shipped : given;
}

export function shippedConfig(name: string): string {
  return fileURLToPath(new URL(`../../../../cluster-configs/${name}.yaml`, import.meta.url));
}

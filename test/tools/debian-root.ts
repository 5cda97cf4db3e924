/**
 * Builds the root file system of a minimal Debian for tests that boot one. The release and the package sources are those of this machine,
 * so this machine's programs run in it too. The result is as the packages leave it: users, keys and addresses are up to the test.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** The content of a manifest in `debian/`. */
interface RootManifest {
  readonly packages: readonly string[];
  /** Debian's name, such as `arm64`. Default: this machine's. */
  readonly architecture?: string;
  /** `extract` unpacks the packages and runs none of their scripts, so another architecture needs no emulator. Default: `apt`. */
  readonly variant?: 'apt' | 'extract';
  /** Further options of mmdebstrap, such as hooks. */
  readonly options?: readonly string[];
}

const unusedFolders = ['doc', 'man', 'info', 'locale'].map((name) => `/usr/share/${name}/*`);

function aptSourceFiles(): readonly string[] {
  const folder = '/etc/apt/sources.list.d';
  const parts = existsSync(folder) ? readdirSync(folder).filter((name) => /\.(list|sources)$/.test(name)) : [];
  return ['/etc/apt/sources.list', ...parts.map((name) => join(folder, name))].filter(
    (path) => existsSync(path) && /^\s*(deb|Types:)\s/m.test(readFileSync(path, 'utf8')),
  );
}

/** Returns the settings that this machine's apt needs to reach its sources, such as a proxy. mmdebstrap does not read them. */
function aptDownloadSettings(): readonly string[] {
  const settings = execFileSync('apt-config', ['dump', 'Acquire'], { encoding: 'utf8' }).split('\n');
  return settings.filter((line) => /^Acquire::(Check-|https?::|Retries)/i.test(line));
}

/** Creates `directory` from the manifest at `manifestPath`. Needs root, and mmdebstrap. */
export function buildDebianRoot(manifestPath: string, directory: string): void {
  const manifest = JSON.parse(readFileSync(manifestPath, 'utf8')) as RootManifest;
  const [, suite = ''] = /^VERSION_CODENAME=(\w+)$/m.exec(readFileSync('/etc/os-release', 'utf8')) ?? [];
  const options = [
    '--quiet',
    '--mode=root',
    '--format=directory',
    `--variant=${manifest.variant ?? 'apt'}`,
    `--include=${manifest.packages.join(',')}`,
    ...(manifest.architecture === undefined ? [] : [`--architectures=${manifest.architecture}`]),
    ...aptDownloadSettings().map((setting) => `--aptopt=${setting}`),
    '--dpkgopt=force-unsafe-io',
    ...unusedFolders.map((pattern) => `--dpkgopt=path-exclude=${pattern}`),
    ...(manifest.options ?? []),
  ];
  // In a mount namespace of its own, an interrupted build leaves no /dev or /proc mounted below the directory.
  execFileSync('unshare', ['--mount', 'mmdebstrap', ...options, suite, directory, ...aptSourceFiles()], {
    stdio: 'inherit',
  });
}

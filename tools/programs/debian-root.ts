/**
 * Builds the root file system of a minimal Debian, for tests that boot one. It uses this machine's Debian release and
 * package sources, so this machine's programs also run in it. The result contains only what the packages install. Tests
 * add their own users, keys and addresses.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** The content of a manifest file in `tools/programs/debian/`, which describes one root file system. */
interface RootManifest {
  readonly packages: readonly string[];
  /** The Debian name of the CPU architecture, such as `arm64`. Default: this machine's architecture. */
  readonly architecture?: string;
  /**
   * The mmdebstrap variant. `extract` only unpacks the packages without running their scripts, so building for another
   * architecture needs no emulator. Default: `apt`.
   */
  readonly variant?: 'apt' | 'extract';
  /** Additional mmdebstrap options, such as hooks. */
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

/**
 * Returns the settings that this machine's apt needs to reach its sources, such as a proxy. They must be passed
 * explicitly, because mmdebstrap does not read the machine's apt configuration.
 */
function aptDownloadSettings(): readonly string[] {
  const settings = execFileSync('apt-config', ['dump', 'Acquire'], { encoding: 'utf8' }).split('\n');
  return settings.filter((line) => /^Acquire::(Check-|https?::|Retries)/i.test(line));
}

/**
 * Builds a Debian root file system in `directory` from the manifest at `manifestPath`. Requires root and mmdebstrap.
 */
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
  // Run mmdebstrap in its own mount namespace, so that an interrupted build leaves no /dev or /proc mounted in the
  // directory.
  execFileSync('unshare', ['--mount', 'mmdebstrap', ...options, suite, directory, ...aptSourceFiles()], {
    stdio: 'inherit',
  });
}

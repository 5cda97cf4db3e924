/**
 * Lists the third-party code in the bundle, and writes that list in two forms: the libraries' license texts, which their terms require to
 * accompany the code, and a software bill of materials in the CycloneDX format. Both depend only on the checkout, so builds are reproducible.
 */
import { readFileSync, readdirSync } from 'node:fs';

const levelSources = 'node_modules/classic-level/deps';
/**
 * The C and C++ libraries that are compiled into npm packages. LevelDB and Snappy are in the binaries of `classic-level`.
 * llhttp is in `undici` as WebAssembly, without its license text. The copies of Snappy and llhttp state no reliable
 * version.
 */
const nativeLibraries = [
  {
    name: 'leveldb',
    host: 'classic-level',
    version: '1.20',
    license: 'BSD-3-Clause',
    directory: `${levelSources}/leveldb/leveldb-1.20`,
  },
  { name: 'snappy', host: 'classic-level', license: 'BSD-3-Clause', directory: `${levelSources}/snappy/snappy` },
  { name: 'llhttp', host: 'undici', license: 'MIT', directory: 'packages/cli/scripts/licenses/llhttp' },
];

/** The descriptions of Kubernetes' fields, which `kubectl explain` shows, are generated from this package. */
export const descriptionsSource = 'node_modules/@kubernetes/client-node/';

const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));
const titleOf = ({ name, version }) => (version === undefined ? name : `${name} ${version}`);

/**
 * @param metafiles esbuild's records of all builds. A file counts only if some of its bytes are in an output.
 * @param copiedPaths the paths of further files or folders that are copied into the bundle, from the repository's root
 * @returns `{ name, version, license, directory, integrity }` for each library and version, sorted
 * @throws Error if a library declares no license
 */
export function listBundledLibraries({ metafiles, copiedPaths, root }) {
  const bundled = metafiles
    .flatMap(({ outputs }) => Object.values(outputs).flatMap(({ inputs }) => Object.entries(inputs)))
    .flatMap(([path, { bytesInOutput }]) => (bytesInOutput > 0 ? path : []));
  const directories = [...bundled, ...copiedPaths].flatMap(
    (path) => /^(?:[^:]*:)?(.*node_modules[/](?:@[^/]+[/])?[^/]+)[/]/.exec(path)?.[1] ?? [],
  );
  const locked = readJson(`${root}package-lock.json`).packages;
  const fromNpm = [...new Set(directories)].sort().map((directory) => {
    const { name, version, license } = readJson(`${root}${directory}/package.json`);
    if (typeof license !== 'string') throw new Error(`${directory} is bundled, but declares no license`);
    return { name, version, license, directory, isFromNpm: true, integrity: locked[directory]?.integrity };
  });
  const native = nativeLibraries.filter(({ host }) => fromNpm.some(({ name }) => name === host));
  const byTitle = new Map([...fromNpm, ...native].map((library) => [titleOf(library), library]));
  return [...byTitle.keys()].sort().map((title) => byTitle.get(title));
}

/** Returns a text with a section for each library. A library that ships no license file gets a line that says so. */
export function formatLicenses(libraries, root) {
  const sections = libraries.map((library) => {
    const directory = `${root}${library.directory}`;
    const files = readdirSync(directory).filter((file) => /^(licen[cs]e|notice|copying)/i.test(file));
    const texts = files.sort().map((file) => readFileSync(`${directory}/${file}`, 'utf8').trim());
    const missing = `This package has no license file. Its package.json names the license ${library.license}.`;
    return [`${titleOf(library)} (${library.license})`, ...(texts.length > 0 ? texts : [missing])].join('\n\n');
  });
  return `${sections.join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}

function toComponent({ name, version, license, isFromNpm, integrity }, type) {
  const path = `${isFromNpm ? 'npm' : 'generic'}/${name.replace('@', '%40')}`;
  const purl = version === undefined ? `pkg:${path}` : `pkg:${path}@${version}`;
  const sha512 = /^sha512-(\S+)$/.exec(integrity ?? '')?.[1];
  return {
    type,
    'bom-ref': purl,
    name,
    version,
    purl,
    licenses: [license.includes(' ') ? { expression: license } : { license: { id: license } }],
    // This is the hash of the library's own npm tarball.
    hashes: sha512 && [{ alg: 'SHA-512', content: Buffer.from(sha512, 'base64').toString('hex') }],
  };
}

/** Returns the bill of materials as CycloneDX 1.5 JSON. It has no timestamp and no serial number, which would differ in each build. */
export function formatBillOfMaterials(libraries, root) {
  const { name, version, license } = readJson(`${root}package.json`);
  const component = toComponent({ name, version, license }, 'application');
  const components = libraries.map((library) => toComponent(library, 'library'));
  const dependencies = [{ ref: component['bom-ref'], dependsOn: components.map((one) => one['bom-ref']) }];
  const bom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component },
    components,
    dependencies,
  };
  return `${JSON.stringify(bom, undefined, 2)}\n`;
}

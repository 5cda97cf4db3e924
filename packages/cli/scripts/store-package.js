/**
 * Writes the npm package `flotilla-store`: the module `flotilla/store` and the command `flotilla store`, without
 * Kubernetes. The module, the command and a member's worker thread each need the whole store, so they share one script,
 * and each of them is a small file that runs its part of that script.
 */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, resolve } from 'node:path';
import { build } from 'esbuild';
import { formatBillOfMaterials, formatLicenses, listBundledLibraries } from './bundled-libraries.js';
import { writeEntryTypes } from './entry-types.js';
import { root } from './workspaces.js';

const name = 'flotilla-store';
const directory = `${root}packages/cli/dist-store`;
/** A thread whose own script is smaller than this keeps it, and so need not load the shared one. */
const smallScriptBytes = 100_000;

/**
 * @param bundle the directory of the complete bundle, and `metafiles` esbuild's records of it
 * @param options the build options of the shared script
 * @param entries the compiled `library` (without an extension) and `command`, and all `threads` by name
 */
export async function writeStorePackage({ bundle, metafiles, options, entries }) {
  const write = (file, text, mode) => writeFileSync(`${directory}/${file}`, text, { mode });
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory);

  const needed = listNeededFiles(bundle, ['store.cjs']);
  const threadOf = (file) => entries.threads[basename(file, '.js')];
  const sharing = needed.filter((file) => threadOf(file) && statSync(`${bundle}/${file}`).size >= smallScriptBytes);
  const copied = needed.filter((file) => !sharing.includes(file));
  const parts = [
    ['library', `${entries.library}.js`],
    ['command', entries.command],
    ...sharing.map((file) => [file, threadOf(file)]),
  ];
  const contents = parts.map(([part, path]) => `exports['${part}'] = () => require('./${path}');`).join('\n');
  const shared = await build({
    ...options,
    stdin: { contents, resolveDir: root },
    outdir: undefined,
    outfile: `${directory}/shared.cjs`,
  });

  // Node finds the named exports of a CommonJS module by reading its text, so they are spelled out.
  const exported = Object.keys(createRequire(import.meta.url)(resolve(bundle, 'store.cjs'))).join(', ');
  write('store.cjs', `const { ${exported} } = require('./shared.cjs').library();\nmodule.exports = { ${exported} };\n`);
  write('command.cjs', "#!/usr/bin/env node\nrequire('./shared.cjs').command();\n", 0o755);
  for (const file of sharing) {
    write(
      file,
      `import { createRequire } from 'node:module';\ncreateRequire(import.meta.url)('./shared.cjs')['${file}']();\n`,
    );
  }
  for (const file of [...copied, 'prebuilds']) cpSync(`${bundle}/${file}`, `${directory}/${file}`, { recursive: true });
  writeEntryTypes({ entries: { store: entries.library }, root, directory: `${directory}/types`, libraries: {} });

  const outputs = metafiles
    .flatMap((one) => Object.entries(one.outputs))
    .filter(([path]) => copied.includes(basename(path)));
  const libraries = listBundledLibraries({
    metafiles: [shared.metafile, { outputs: Object.fromEntries(outputs) }],
    copiedPaths: [],
    root,
  });
  write('package.json', `${JSON.stringify(createManifest(), undefined, 2)}\n`);
  write('sbom.cdx.json', formatBillOfMaterials(libraries, `${directory}/`));
  write('LICENSES.txt', formatLicenses(libraries, root));
  cpSync(`${root}LICENSE`, `${directory}/LICENSE`);
  write('README.md', readGuide());
}

/** Returns the files of the bundle that `scripts` name as `./FILE`, directly or through one another. */
function listNeededFiles(bundle, scripts) {
  const files = new Set(scripts);
  for (const script of files) {
    const text = readFileSync(`${bundle}/${script}`, 'utf8').replaceAll('\\\n', '');
    for (const [, file] of text.matchAll(/"[.][/]([\w-]+[.]c?js)"/g)) {
      if (existsSync(`${bundle}/${file}`)) files.add(file);
    }
  }
  return [...files].slice(scripts.length);
}

function createManifest() {
  const { version, license, engines } = JSON.parse(readFileSync(`${root}package.json`, 'utf8'));
  const [types, main] = ['./types/store.d.cts', './store.cjs'];
  return {
    name,
    version,
    description: 'An etcd-compatible store that is replicated with Raft, and a client with fenced locks and elections',
    license,
    type: 'module',
    engines,
    bin: { [name]: 'command.cjs' },
    main,
    types,
    exports: { '.': { types, default: main }, './package.json': './package.json' },
  };
}

/** Returns the client's guide with this package's name in its imports, and without links to pages that it lacks. */
function readGuide() {
  return readFileSync(`${root}docs/guides/store-client.md`, 'utf8')
    .replaceAll("from 'flotilla/store'", `from '${name}'`)
    .replace(/\[([^\]]+)\]\((?!#|https:)[^)]+\)/g, '$1');
}

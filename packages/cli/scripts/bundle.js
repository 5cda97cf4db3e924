/**
 * Bundles the compiled code into packages/cli/dist/bundle, which is all that the npm package has of our code and of every
 * library. It knows the entry points below, and nothing about their insides. See
 * docs/internals/decisions/the-command-is-bundled.md.
 *
 * `--for-up` leaves out what a cluster runs without: the type declarations, the package `flotilla-store`, sbom.cdx.json
 * and LICENSES.txt. The Makefile knows a complete bundle by that last file. `--into DIRECTORY` writes the bundle elsewhere.
 */
import { copyFileSync, cpSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { basename } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { readScript } from '@flotilla/base/child-process';
import { build } from 'esbuild';
import {
  descriptionsSource,
  formatBillOfMaterials,
  formatLicenses,
  listBundledLibraries,
} from './bundled-libraries.js';
import { typeLibraries, writeEntryTypes } from './entry-types.js';
import { linkPrograms } from './link.js';
import { writeStorePackage } from './store-package.js';
import { root, workspaces } from './workspaces.js';
import * as x509 from './x509.js';

const { values: flags } = parseArgs({ options: { 'for-up': { type: 'boolean' }, into: { type: 'string' } } });
const isComplete = !flags['for-up'];
const loaded = createRequire(import.meta.url);
const outdir = flags.into ?? `${root}packages/cli/dist/bundle`;

/**
 * Modules that the bundle loads only on first use, because a process may never need them and they take time and memory
 * to load. For example, `tls` reads about 150 root certificates.
 */
const seldomNeeded = new Set([
  'child_process',
  'cluster',
  'dgram',
  'dns',
  'http2',
  'https',
  'readline',
  'tls',
  'worker_threads',
  'ws',
]);

/**
 * Built-in modules that the bundle loads with `require` instead of `import`. An `import` reads every export of the
 * module, including lazy exports that load other parts of Node: fetch and WebSocket for `http`, streams for `fs`, and
 * Web Crypto for `crypto`. `require` avoids that, but each access to an export then goes through a getter, so all other
 * built-in modules are still imported.
 */
const required = new Set(['crypto', 'fs', 'http']);

const onDemand = {
  name: 'on-demand',
  setup({ initialOptions, onResolve, onLoad }) {
    const filter = new RegExp(`^(node:)?(${[...seldomNeeded, ...required].join('|')})$`);
    onResolve({ filter, namespace: 'file' }, ({ path, kind, resolveDir }) => {
      const name = path.replace(/^node:/, '');
      if (seldomNeeded.has(name)) return { path, namespace: 'late', pluginData: resolveDir };
      // Chunks become scripts, which use `require` anyway.
      return kind === 'require-call' || initialOptions.splitting ? undefined : { path: name, namespace: 'builtin' };
    });
    onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
      contents: `module.exports = require('node:${path}');`,
    }));
    onLoad({ filter: /./, namespace: 'late' }, ({ path, pluginData }) => ({
      contents: lateModule(path),
      resolveDir: pluginData,
    }));
  },
};

/** Returns the source of a stub module whose exports are getters that load the module `name` on first use. */
function lateModule(name) {
  const exported = Object.keys(loaded(name));
  return `
    let loaded;
    for (const name of ${JSON.stringify(exported)})
      Object.defineProperty(exports, name, { enumerable: true, get: () => (loaded ??= require('${name}'))[name] });`;
}

/**
 * The export names of `@peculiar/x509`. Since Node 23, an imported CommonJS module also has an export named
 * `module.exports`, which is filtered out because it is not a valid identifier.
 */
const x509Exports = Object.keys(x509).filter((name) => name !== 'module.exports');

/**
 * An esbuild plugin that keeps some libraries in separate files of the bundle, which only a few processes load. LevelDB
 * looks for its binary relative to the file that loads it. The modules of `@peculiar/x509` must run after
 * `reflect-metadata`. `@grpc/grpc-js`, `undici` and `age-encryption` are large, and V8 would otherwise read them in
 * every process.
 */
const ownFiles = {
  name: 'own-files',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[.][/](level-binding|x509)[.]cjs$/ }, ({ path }) => ({ path, external: true }));
    onResolve({ filter: /^(@grpc[/]grpc-js|undici|age-encryption)$/ }, ({ path }) => ({
      path: `./${basename(path)}.cjs`,
      external: true,
    }));
    onLoad({ filter: /[\\/]@peculiar[\\/]x509[\\/]/ }, () => ({
      contents: `export const { ${x509Exports} } = require('./x509.cjs');`,
    }));
    onLoad({ filter: /[\\/]reflect-metadata[\\/]/ }, () => ({ contents: '' }));
    onLoad({ filter: /[\\/]classic-level[\\/]binding[.]js$/ }, () => ({
      contents: "module.exports = require('./level-binding.cjs');",
    }));
  },
};

/** Returns code that loads a built-in module. It also works in a user's ES module bundle, which has no `require`. */
const loadBuiltin = (name) => `(process.getBuiltinModule?.('node:${name}') ?? require('node:${name}'))`;

/** An esbuild plugin for the files that users may bundle again. */
const portableBuiltins = {
  name: 'portable-builtins',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[a-z]/ }, ({ path, namespace }) =>
      namespace !== 'portable' && isBuiltin(path)
        ? { path: path.replace(/^node:/, ''), namespace: 'portable' }
        : undefined,
    );
    onLoad({ filter: /./, namespace: 'portable' }, ({ path }) => ({
      contents: `module.exports = ${loadBuiltin(path)};`,
    }));
  },
};

/** The text of every script that `readScript` can load, by file name. The bundle embeds this table. */
const scripts = {};
for (const directory of workspaces.values()) {
  const files = readdirSync(`${root}${directory}/src`, { recursive: true });
  for (const file of files.filter((one) => /[.](sh|pl|cjs)$/.test(one))) {
    if (basename(file) in scripts) throw new Error(`two scripts are named ${basename(file)}`);
    scripts[basename(file)] = readScript(pathToFileURL(`${root}${directory}/src/${file}`));
  }
}
const embeddedScripts = {
  name: 'embedded-scripts',
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]child-process[\\/]script[.]js$/ }, () => ({
      contents: `const scripts = ${JSON.stringify(scripts)}; export const readScript = (url) => scripts[url.pathname.split('/').pop()];`,
    }));
  },
};

/** The platforms for which the npm package ships LevelDB's prebuilt binaries. */
const levelSystems = ['darwin-x64+arm64', 'linux-arm64', 'linux-x64', 'win32-x64'];

const options = {
  absWorkingDir: root,
  outdir: `${outdir}.new`,
  bundle: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  // Disable msgpackr's native addon. It only speeds up strings, and store members send each other numbers and bytes.
  define: { 'process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED': '"true"' },
  banner: {
    js: "import{createRequire as bundleRequire}from'node:module';const require=bundleRequire(import.meta.url);",
  },
  minifyWhitespace: true,
  minifySyntax: true,
  logLevel: 'warning',
  metafile: true,
};
const plugins = [onDemand, ownFiles, embeddedScripts];
/** The programs of `programs.chunks`. Each `import()` in them starts a chunk that is loaded on demand. */
const programs = {
  flotilla: 'packages/cli/dist/main.js',
  'test-cluster': 'packages/sdk/dist/test-cluster/cluster-script.js',
};

rmSync(`${outdir}.new`, { recursive: true, force: true });
mkdirSync(`${outdir}.new`);
const threads = {
  ...options,
  entryPoints: {
    'file-thread': 'packages/state-store/store-server/dist/log/file-thread.js',
    'bcrypt-thread': 'packages/state-store/store-server/dist/auth/bcrypt-thread.js',
    'member-thread': 'packages/state-store/store-server/dist/embedded/member-thread.js',
    'zstd-thread': 'packages/node/oci/dist/layers/zstd-thread.js',
    'certificate-thread': 'packages/assembly/cluster/dist/pki/certificate-thread.js',
    'renewal-thread': 'packages/control-plane/api-client/dist/renewal/renewal-thread.js',
  },
  plugins,
};
const bundleUrl = `const bundleUrl=${loadBuiltin('url')}.pathToFileURL(typeof __filename==='string'?__filename:'/').href;`;
const script = {
  ...options,
  format: 'cjs',
  outExtension: { '.js': '.cjs' },
  define: { ...options.define, 'import.meta.url': 'bundleUrl' },
  banner: { js: `"use strict";${bundleUrl}` },
};
/** Build options for the small launcher scripts, which run a program of `programs.chunks`. */
const starters = {
  ...script,
  entryPoints: {
    start: 'packages/cli/dist/start.js',
    'cluster-thread': 'packages/sdk/dist/test-cluster/cluster-thread.js',
  },
};
const inject = ['packages/cli/scripts/real-timers.js'];
const libraries = [
  { 'level-binding': 'node_modules/classic-level/binding.js' },
  { x509: 'packages/cli/scripts/x509.js' },
  { undici: loaded.resolve('undici') },
  { 'age-encryption': loaded.resolve('age-encryption') },
].map((entryPoints) => ({ ...script, entryPoints }));
const grpcJs = {
  ...script,
  entryPoints: { 'grpc-js': loaded.resolve('@grpc/grpc-js') },
  inject,
  plugins: [portableBuiltins],
};
/** The modules that programs import from the package. */
const publicEntries = {
  store: 'packages/sdk/dist/store',
  client: 'packages/sdk/dist/client',
  cluster: 'packages/sdk/dist/cluster',
};
/**
 * An esbuild plugin that redirects imports of `@flotilla/api-client` to `client.cjs`, so that the public modules share
 * one copy of the typed client.
 */
const throughClient = {
  name: 'through-client',
  setup({ onResolve }) {
    onResolve({ filter: /^@flotilla[/]api-client([/]controller)?$/ }, () => ({ path: './client.cjs', external: true }));
  },
};
/**
 * The first statements of `flotilla/cluster`. They explain the two places where it can't work, before loading LevelDB or
 * listening on a port fails with an obscure error.
 */
const refuseUnsupportedHost = `
if (typeof __dirname === 'undefined' || !require('node:fs').existsSync(__dirname + '/level-binding.cjs'))
  throw new Error("flotilla/cluster can't be bundled, because it loads files of its package: " +
    'mark the package as external (for esbuild, --external:flotilla)');
if (process.versions.bun)
  throw new Error("flotilla/cluster does not run on Bun, whose servers can't take over a listening socket: " +
    'run this program with Node, or connect to a cluster that "flotilla up" has started');
`;
// Keep lines short, because Node prints the whole source line that threw an uncaught error.
const library = { ...script, lineLimit: 120, plugins: [...plugins, portableBuiltins] };
const libraryOptions = {
  store: { ...library, inject },
  client: library,
  cluster: {
    ...library,
    banner: { js: `"use strict";${refuseUnsupportedHost}${bundleUrl}` },
    plugins: [throughClient, ...plugins],
  },
};
const publicFiles = Object.entries(publicEntries).map(([name, path]) => ({
  ...libraryOptions[name],
  entryPoints: { [name]: `${path}.js` },
}));
/** Build options for the web dashboard, which the API server serves. */
const dashboard = {
  absWorkingDir: root,
  outdir: `${outdir}.new/dashboard`,
  entryPoints: ['main.tsx', 'style.css', 'index.html', 'icon.svg'].map(
    (name) => `packages/control-plane/dashboard/src/${name}`,
  ),
  loader: { '.html': 'copy', '.svg': 'copy' },
  bundle: true,
  splitting: true,
  format: 'esm',
  minify: true,
  logLevel: 'warning',
  metafile: true,
};
const built = await Promise.all([
  linkPrograms({ ...options, entryPoints: programs, define: script.define, plugins }, `${outdir}.new/programs.chunks`),
  ...[threads, starters, ...libraries, grpcJs, ...publicFiles, dashboard].map((one) => build(one)),
]);
// Node finds a script's named exports in its text, and takes a library's `exports` for ours if that begins a line.
for (const name of Object.keys(publicEntries)) {
  const file = `${outdir}.new/${name}.cjs`;
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/\b(module\d*)[.]\nexports\b/g, '$1.exports'));
}
const prebuilds = `${root}node_modules/classic-level/prebuilds`;
for (const system of levelSystems) {
  cpSync(`${prebuilds}/${system}`, `${outdir}.new/prebuilds/${system}`, { recursive: true });
}
for (const path of ['process/bind-pod-address.cjs', 'process/share-port.cjs', 'stdio/log-process.cjs']) {
  copyFileSync(`${root}packages/node/runtime/dist/${path}`, `${outdir}.new/${basename(path)}`);
}
if (isComplete) {
  writeEntryTypes({ entries: publicEntries, root, directory: `${outdir}.new/types` });
  const metafiles = built.map(({ metafile }) => metafile);
  if (flags.into === undefined) {
    const entries = {
      library: publicEntries.store,
      command: 'packages/state-store/store-server/dist/bin.js',
      threads: threads.entryPoints,
    };
    await writeStorePackage({ bundle: `${outdir}.new`, metafiles, options: libraryOptions.store, entries });
  }
  const bundled = listBundledLibraries({
    metafiles,
    copiedPaths: [...Object.values(typeLibraries), descriptionsSource],
    root,
  });
  writeFileSync(`${outdir}.new/sbom.cdx.json`, formatBillOfMaterials(bundled, root));
  writeFileSync(`${outdir}.new/LICENSES.txt`, formatLicenses(bundled, root));
}
rmSync(outdir, { recursive: true, force: true });
renameSync(`${outdir}.new`, outdir);

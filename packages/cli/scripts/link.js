/**
 * Writes the file that `runBundled` of `@flotilla/base/program` reads. esbuild splits the programs into chunks of code
 * that are loaded together, as ES modules. Each becomes a function here, because V8's code cache takes only scripts.
 */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { build, transform } from 'esbuild';
import { directImports } from './direct-imports.js';

const staticImport = /\bimport(?:\{([^}]*)\}from)?"[.][/]([\w.-]+[.]js)";/g;
const dynamicImport = /\bimport\("[.][/]([\w.-]+[.]js)"\)/g;
/** The chunk of a CommonJS module ends with this. */
const defaultExport = /\bexport default ([\w$]+\(\));\n$/;
const exportList = /\bexport\{([^}]*)\};\n$/;

export async function linkPrograms(options, file) {
  const result = await build({
    ...options,
    plugins: [...options.plugins, directImports],
    banner: {},
    legalComments: 'inline',
    splitting: true,
    write: false,
  });
  const ids = new Map(result.outputFiles.map(({ path }, id) => [basename(path), id]));
  const chunks = await Promise.all(result.outputFiles.map(({ text }) => toFunction(text, ids)));
  const offsets = [0];
  for (const chunk of chunks) offsets.push(offsets.at(-1) + chunk.length);
  const code = chunks.join('');
  const index = {
    digest: createHash('sha256').update(code).digest('hex').slice(0, 40),
    programs: Object.fromEntries(Object.keys(options.entryPoints).map((name) => [name, ids.get(`${name}.js`)])),
    offsets,
  };
  writeFileSync(file, `${JSON.stringify(index)}\n${code}`);
  return result;
}

/** An import becomes a constant, so that a call into another chunk costs no more than any other call. */
async function toFunction(text, ids) {
  // Such a module's exports are assigned later, and a constant would miss that.
  if (text.includes('__esm(')) throw new Error('an ES module is loaded with require()');
  const linked = text
    .replace(
      staticImport,
      (_, names = '', name) => `const{${names.replaceAll(' as ', ':')}}=loadChunk(${ids.get(name)});`,
    )
    .replace(dynamicImport, (_, name) => `Promise.resolve(${ids.get(name)}).then(loadChunk)`)
    .replace(defaultExport, 'chunkExports={default:$1};')
    .replace(exportList, (_, names) => `chunkExports={${names.replace(/([\w$]+) as ([\w$]+)/g, '$2:$1')}};`);
  // This turns the remaining imports, of Node's modules and of files beside the bundle, into `require`.
  const { code } = await transform(linked, {
    format: 'cjs',
    platform: 'node',
    minifyWhitespace: true,
    supported: { 'dynamic-import': false },
  });
  if (/stdin_exports|require\("[.][/][^"]*[.]js"/.test(code))
    throw new Error('a chunk has an unknown import or export');
  return inAscii(
    `(function(require,bundleUrl,loadChunk,keepCode){"use strict";let chunkExports={};${code}return chunkExports})\n`,
  );
}

/**
 * Escapes all non-ASCII characters, because chunks are loaded as one byte per character. esbuild escapes them in
 * strings, but not in regular expressions, such as the one that matches durations in `µs`.
 */
function inAscii(text) {
  return text.replace(/[\u0080-\uffff]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

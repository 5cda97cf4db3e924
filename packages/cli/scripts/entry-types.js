/**
 * Writes the type declarations for the public modules of the npm package.
 *
 * TypeScript emits one declaration file per module, and these files import each other by workspace name
 * (`@flotilla/…`), which does not resolve in the published package. This script therefore copies the declaration files
 * that an entry point needs, and rewrites their imports to relative paths. Each imported name is traced through its
 * workspace's index to the module that declares it, because importing the index would pull in all other modules.
 *
 * The copies are CommonJS declarations, so that both CommonJS and ES module programs can import them. The package has
 * no dependencies, so the declarations of libraries that the public types use are copied too.
 */
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { workspaces } from './workspaces.js';

const named = /\b(import|export)( type)? \{([^}]*)\} from ['"]([^'"]+)['"];/g;
const inline = /\bimport\(['"]([^'"]+)['"]\)[.](\w+)/g;
const starred = /\bexport (?:type )?[*] from ['"]([^'"]+)['"];/g;
const wholeEntry = /\bexport type [*] from ['"](@flotilla[/][^'"]+)['"];/g;
const anySpecifier = /(\bfrom |\bimport\()(['"])([.][^'"]*)\2/g;

/**
 * The libraries whose type declarations are copied into the npm package. Each maps to the directory of its
 * `index.d.ts`.
 */
export const typeLibraries = {
  'json-schema-to-ts': 'node_modules/json-schema-to-ts/lib/types',
  'ts-algebra': 'node_modules/ts-algebra/lib',
};
const librarySpecifier = new RegExp(`\\bfrom ['"](${Object.keys(typeLibraries).join('|')})['"]`, 'g');

/**
 * Writes the type declarations of the public modules, and all declarations that they import, into `directory`.
 * @param entries maps each public module's name to the path of its compiled file, relative to `root` and without the
 *   extension
 */
export function writeEntryTypes({ entries, root, directory, libraries = typeLibraries }) {
  const texts = new Map();
  const copied = new Set();
  for (const [name, path] of Object.entries(entries)) {
    copy(`${path}.d.ts`);
    write(
      `${name}.d.cts`,
      `/** @module flotilla/${name} */\nexport * from '${importPath(`${name}.d.cts`, `${path}.d.ts`)}';\n`,
    );
  }
  // Mark the libraries' declarations as CommonJS, because their imports have no file extensions, which only CommonJS
  // allows.
  write('libraries/package.json', '{ "type": "commonjs" }\n');
  for (const [name, folder] of Object.entries(libraries)) {
    for (const file of readdirSync(join(root, folder), { recursive: true }).filter((one) => one.endsWith('.d.ts'))) {
      const place = join('libraries', name, file);
      write(place, withLibraryPaths(readDeclarations(join(folder, file)), place));
    }
  }

  function copy(file) {
    if (copied.has(file)) return;
    copied.add(file);
    const place = placeOf(file);
    const byPlace = readDeclarations(file)
      .replace(named, (statement, word, type = '', names, specifier) => {
        if (!specifier.startsWith('@flotilla/')) return statement;
        return namesIn(names)
          .map(({ isType, name, as }) => {
            const home = homeOf(specifier, name);
            return `${word}${type} { ${isType ? 'type ' : ''}${home.name} as ${as} } from '${homePath(place, home)}';`;
          })
          .join('\n');
      })
      .replace(wholeEntry, (_, specifier) => `export type * from '${homePath(place, { file: entryOf(specifier) })}';`)
      .replace(inline, (whole, specifier, name) => {
        if (!specifier.startsWith('@flotilla/')) return whole;
        const home = homeOf(specifier, name);
        return `import('${homePath(place, home)}').${home.name}`;
      })
      .replace(anySpecifier, (whole, before, quote, specifier) => {
        if (specifier.endsWith('.cjs')) return whole;
        const target = besides(file, specifier);
        copy(target);
        return `${before}${quote}${importPath(place, target)}${quote}`;
      });
    const text = withLibraryPaths(byPlace, place);
    const foreign = /(?:from |import\()['"]((?![.]|node:)[^'"]+)['"]/.exec(text)?.[1];
    if (foreign !== undefined) throw new Error(`${file}: the package has no types of ${foreign}`);
    write(place, text);
  }

  function homePath(place, { file }) {
    copy(file);
    return importPath(place, file);
  }

  /** Returns the path of the declaration file for a workspace's entry point, such as `@flotilla/api/objects`. */
  function entryOf(specifier) {
    const [, workspace, subpath] = /^@flotilla[/]([\w-]+)(?:[/](.+))?$/.exec(specifier);
    const { exports } = JSON.parse(readFileSync(join(root, workspaces.get(workspace), 'package.json'), 'utf8'));
    return join(workspaces.get(workspace), exports[subpath === undefined ? '.' : `./${subpath}`].types);
  }

  /**
   * Finds the module that declares the export `name` of the workspace `specifier`. Returns its declaration file and the
   * name in that file.
   */
  function homeOf(specifier, name) {
    const home = declaration(entryOf(specifier), name);
    if (!home) throw new Error(`${specifier} exports no ${name}`);
    return home;
  }

  function declaration(file, name) {
    const text = readDeclarations(file);
    // Follow both `import` and `export … from` statements, because some modules import a name and then re-export it.
    for (const [, , , names, specifier] of text.matchAll(named)) {
      const found = namesIn(names).find(({ as }) => as === name);
      if (!found) continue;
      return specifier.startsWith('.')
        ? declaration(besides(file, specifier), found.name)
        : homeOf(specifier, found.name);
    }
    if (new RegExp(`^export (?:declare )?(?:abstract )?[a-z]+ ${name}\\b`, 'm').test(text)) return { file, name };
    // This form of export declares a namespace of types, such as `appsV1`.
    if (text.includes(`export type { ${name} };`)) return { file, name };
    for (const [, specifier] of text.matchAll(starred)) {
      const found = declaration(besides(file, specifier), name);
      if (found) return found;
    }
    return undefined;
  }

  function readDeclarations(file) {
    const text =
      texts.get(file) ?? readFileSync(join(root, file), 'utf8').replace(/\n[/][/]# sourceMappingURL=.*/, '\n');
    texts.set(file, text);
    return text;
  }

  function write(place, text) {
    mkdirSync(dirname(join(directory, place)), { recursive: true });
    writeFileSync(join(directory, place), text);
  }
}

function withLibraryPaths(text, place) {
  return text.replace(
    librarySpecifier,
    (_, name) => `from '${relative(dirname(place), `libraries/${name}/index.js`)}'`,
  );
}

/**
 * Parses the list of an import or export statement, such as `type A, b as c`, into each entry's original name and its
 * alias.
 */
function namesIn(list) {
  const words = list.split(',').map((word) => word.trim());
  return words.filter(Boolean).map((word) => {
    const [, type, name, as = name] = /^(type )?(\w+)(?: as (\w+))?$/.exec(word);
    return { isType: type !== undefined, name, as };
  });
}

function besides(file, specifier) {
  return join(dirname(file), specifier).replace(/(?:[.]d)?[.][jt]s$/, '.d.ts');
}

/**
 * Returns the path of a declaration file's copy in the package: `packages/control-plane/api/dist/object.d.ts` →
 * `api/object.d.cts`.
 */
function placeOf(file) {
  return file
    .replace(/^packages[/](?:[\w-]+[/])??([\w-]+)[/](?:dist[/]|(?=gen[/]))/, '$1/')
    .replace(/[.]d[.]ts$/, '.d.cts');
}

/** Returns the relative specifier with which the declaration file at `place` imports the copy of `file`. */
function importPath(place, file) {
  const path = relative(dirname(place), placeOf(file)).replace(/[.]d[.]cts$/, '.cjs');
  return path.startsWith('.') ? path : `./${path}`;
}

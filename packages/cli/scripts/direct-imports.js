/**
 * An esbuild plugin that points each import at the file that defines the name, past the `index.ts` that re-exports it.
 * esbuild splits code by files, so whoever imports one name from an index would otherwise load the whole package.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';

const namedImport = /^import \{([^}]*)\} from ['"]((?:@flotilla[/]|[.])[^'"]*)['"];/gm;
const reexport = /^export \{([^}]*)\} from ['"]([^'"]*)['"];/gm;

/** Parses `a, b as c` to pairs of the imported and the local name. */
const parseNames = (list) => [...list.matchAll(/([\w$]+)(?: as ([\w$]+))?/g)].map(([, name, as = name]) => [name, as]);

function memoize(compute) {
  const results = new Map();
  return (key) => results.get(key) ?? results.set(key, compute(key)).get(key);
}

const resolvePackage = memoize(createRequire(import.meta.url).resolve);
const resolveFrom = (file, specifier) =>
  specifier.startsWith('.') ? resolve(file, '..', specifier) : resolvePackage(specifier);

const reexportsOf = memoize((file) => {
  const statements = [...readFileSync(file, 'utf8').matchAll(reexport)];
  return new Map(statements.flatMap(([, list, from]) => parseNames(list).map(([name, as]) => [as, { name, from }])));
});

function findDefinition(file, name) {
  const next = reexportsOf(file).get(name);
  const isOurs = /^(@flotilla[/]|[.])/.test(next?.from ?? '');
  return isOurs ? findDefinition(resolveFrom(file, next.from), next.name) : { file, name };
}

export const directImports = {
  name: 'direct-imports',
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]packages[\\/][\w\\/-]*[\\/]dist[\\/].*[.]js$/, namespace: 'file' }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replace(namedImport, (_, list, specifier) =>
        parseNames(list)
          .map(([imported, local]) => {
            const { file, name } = findDefinition(resolveFrom(path, specifier), imported);
            return `import { ${name} as ${local} } from ${JSON.stringify(file)};`;
          })
          .join(''),
      ),
    }));
  },
};

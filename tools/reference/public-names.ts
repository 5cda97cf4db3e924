/**
 * Lists the names that users' programs and command lines rely on, and finds those that have disappeared by
 * accident. The names come from the generated reference pages and from the package's type declarations.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** A name is written as `OWNER > NAME`, and an export as `OWNER > NAME = DECLARATION`. */
export type PublicName = string;

/** Returns the commands, flags, config keys, labels and annotations on the pages of `generatePages`. */
export function namesOnPages(pages: Readonly<Record<string, string>>): readonly PublicName[] {
  return Object.entries(pages)
    .filter(([file]) => file.endsWith('.md'))
    .flatMap(([file, text]) =>
      text.split(/^(?=#+ )/m).flatMap((section) => {
        const title = /^#+ (.*)/.exec(section)?.[1] ?? '';
        const command = /^flotilla( [a-z][-a-z]*)+/.exec(title)?.[0];
        const items = [...section.matchAll(/^- `([^`]+)`:/gm)].map(([, item = '']) => item);
        if (command === undefined) {
          const keys = [...(/^`(.+)`$/.exec(title)?.slice(1) ?? []), ...items];
          return keys.map((key) => `${file} > ${key}`);
        }
        const flags = items.flatMap((item) => item.match(/(?<=^|, )--?[\w-]+/g) ?? []);
        const variables = section.match(/(?<=Environment variable: `)\w+/g) ?? [];
        return [`flotilla > ${command}`, ...[...flags, ...variables].map((name) => `${command} > ${name}`)];
      }),
    );
}

/** Returns the exports of the package's modules, and the members of their interfaces and classes, with their types. */
export function exportedNames(typesDirectory: string, modules: readonly string[]): readonly PublicName[] {
  return modules.flatMap((module) =>
    [...readExports(join(typesDirectory, `${module}.d.cts`))].flatMap(([name, declarations]) =>
      declarations.flatMap((text) => {
        const owner = `flotilla/${module}`;
        const [, head, body] = /^((?:interface|(?:abstract )?class) .*\{)\n([^]*)\}$/.exec(text) ?? [];
        if (head === undefined || body === undefined) return `${owner} > ${name} = ${oneLine(text)}`;
        // The generated types of Kubernetes' kinds are indented less. Kubernetes decides on their fields.
        const members = (body.startsWith('    ') ? body : '')
          .split(/^ {4}(?=[^\s}\])>|])/m)
          .flatMap((member) => oneLine(member) || []);
        const nameOf = (member: string): string => /^(?:(?:readonly|get|static) )*([^?:(<]*)/.exec(member)?.[1] ?? '';
        return [`${owner} > ${name} = ${head}}`, ...members.map((one) => `${name} > ${nameOf(one)} = ${one}`)];
      }),
    ),
  );
}

/** Leaves out the paths of inline imports, which change when a file moves. */
const oneLine = (text: string): string =>
  text
    .replace(/import\(['"].*?['"]\)\./g, '')
    .replace(/\s+/g, ' ')
    .trim();

const cache = new Map<string, Map<string, readonly string[]>>();

/** Maps a declaration file's exports to their declarations. It relies on the layout in which TypeScript prints them. */
function readExports(file: string): ReadonlyMap<string, readonly string[]> {
  const known = cache.get(file);
  if (known) return known;
  const found = new Map<string, readonly string[]>();
  cache.set(file, found);
  const text = readFileSync(file, 'utf8').replace(/^ *\/\*\*[^]*?\*\/\n/gm, '');
  const exportsAt = (path: string) =>
    path.endsWith('.cjs')
      ? readExports(join(dirname(file), path.replace(/\.cjs$/, '.d.cts')))
      : new Map<string, string[]>();
  for (const statement of text.split(/^(?=[a-z])/m).map((one) => one.trim())) {
    const [, declaration, name] =
      /^export (?:declare )?((?:abstract )?(?:function|const|class|interface|type) (\w+)[^]*)/.exec(statement) ?? [];
    const [, list, path = ''] = /^export (?:type )?(?:\*|\{([^}]*)\})(?: from ['"](.*)['"])?/.exec(statement) ?? [];
    if (declaration !== undefined && name !== undefined) found.set(name, [...(found.get(name) ?? []), declaration]);
    else if (list === undefined && path !== '') for (const entry of exportsAt(path)) found.set(...entry);
    for (const [, from = '', as = from] of list?.matchAll(/(?:type )?(\w+)(?: as (\w+))?/g) ?? [])
      found.set(as, exportsAt(path).get(from) ?? [from]);
  }
  return found;
}

/**
 * Compares the recorded names that are gone, or have another type, with the list of intended changes.
 * @param changes lines of the form `OWNER > NAME: REASON`, and comments that begin with `#`
 * @returns the changed names that the list lacks, and the lines of the list that match no changed name
 */
export function compareNames(
  recorded: readonly PublicName[],
  { current, changes }: { readonly current: readonly PublicName[]; readonly changes: string },
): { readonly unlisted: readonly PublicName[]; readonly needless: readonly string[] } {
  const parse = (line: PublicName): readonly string[] => /^(.*?) > (.*?)(?: = |$)/.exec(line)?.slice(1) ?? [];
  const [present, presentNames] = [new Set(current), new Set(current.map((line) => parse(line)[1]))];
  const owners = new Set(recorded.map((line) => parse(line)[1]));
  const changed = recorded.filter((line) => {
    const [owner = ''] = parse(line);
    // If a whole command or type is gone, only its own line counts.
    return !present.has(line) && (!owners.has(owner) || presentNames.has(owner));
  });
  const entries = changes.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
  const explains = (entry: string, name: PublicName): boolean => entry.startsWith(`${parse(name).join(' > ')}: `);
  return {
    unlisted: changed.filter((name) => !entries.some((entry) => explains(entry, name))),
    needless: entries.filter((entry) => !changed.some((name) => explains(entry, name))),
  };
}

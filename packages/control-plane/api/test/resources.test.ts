/**
 * Checks that the served resources match `facts/resources.tsv` in their names, scope, short names, categories,
 * subresources and storage prefixes.
 */
import { readFileSync } from 'node:fs';
import { type Kind, builtinKinds, servedSubresources } from '@flotilla/api';
import t from 'tap';

const facts = readFileSync(new URL('../facts/resources.tsv', import.meta.url), 'utf8');
const rows = facts
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'))
  .map((line) => line.split('\t'));

function words(text: string | undefined): readonly string[] {
  return (text ?? '').split(/[ ,]/u).filter((word) => word !== '');
}

function described(kind: Kind): unknown {
  const { resource } = kind;
  return {
    kind: kind.kind,
    namespaced: kind.namespaced,
    shortNames: resource.shortNames,
    categories: resource.categories,
    subresources: servedSubresources(kind)
      .map(({ name }) => name)
      .toSorted(),
    storage: resource.storagePrefix,
  };
}

for (const [
  versions = '',
  plural = '',
  kindName,
  scope,
  shortNames,
  categories,
  subresources = '',
  storage = '',
] of rows) {
  const [group = '', first = ''] = versions.includes('/') ? versions.split('/') : ['', versions];
  t.test(
    `${plural} in ${versions} is served with the kind, scope, names, subresources and storage prefix in resources.tsv`,
    (t) => {
      for (const version of first.split(',')) {
        const kind = builtinKinds.byResource({ group, version, resource: plural });
        if (!kind) {
          t.fail('is served');
          continue;
        }
        const own = words(subresources.replace(/\(.*?\)/gu, '')).filter((name) => name !== '-status');
        const all = subresources.startsWith('-status') ? own : [...own, 'status'];
        t.same(described(kind), {
          kind: kindName,
          namespaced: scope === 'N',
          shortNames: words(shortNames),
          categories: words(categories),
          subresources: all.toSorted(),
          storage: `/registry/${['', 'none'].includes(storage) ? plural : (storage.split(' ')[0] ?? '')}/`,
        });
      }
      t.end();
    },
  );
}

t.test('every served built-in resource is listed in resources.tsv', (t) => {
  const known = new Set(rows.map(([, plural]) => plural));
  t.same(
    builtinKinds.kinds.filter(({ plural }) => !known.has(plural)),
    [],
  );
  t.end();
});

/** Tests the check that no public name disappears by accident. */
import t from 'tap';
import { compareNames, exportedNames, namesOnPages } from './public-names.ts';

void t.test('namesOnPages finds commands, flags, variables, config keys and annotations', async (t) => {
  const pages = {
    'commands.md':
      '# Commands\n\n## flotilla up\n\n- `-n, --name <name>`: A. Environment variable: `UP_NAME`.\n- `file`: B.',
    'config.md': '# Config\n\n## Keys\n\n- `store.tls`: C.',
    'labels.md': '# Labels\n\n## `example.com/a`\n\n- Value: text',
  };
  t.strictSame(namesOnPages(pages), [
    'flotilla > flotilla up',
    'flotilla up > -n',
    'flotilla up > --name',
    'flotilla up > UP_NAME',
    'config.md > store.tls',
    'labels.md > example.com/a',
  ]);
});

void t.test('exportedNames follows re-exports, and lists each member with its type', async (t) => {
  const directory = t.testdir({
    'store.d.cts': "export { open as connect } from './api.cjs';\nexport type { Options } from './api.cjs';\n",
    'api.d.cts': `/** Opens. */
export declare function open(options: Options): void;
export declare const hidden = 1;
export interface Options {
    /** In seconds. */
    readonly ttl?: number;
    readonly tls: {
        readonly ca: string;
    };
}
`,
  });
  t.strictSame(exportedNames(directory, ['store']), [
    'flotilla/store > connect = function open(options: Options): void;',
    'flotilla/store > Options = interface Options {}',
    'Options > ttl = readonly ttl?: number;',
    'Options > tls = readonly tls: { readonly ca: string; };',
  ]);
});

const [command, flag] = ['flotilla > flotilla up', 'flotilla up > --name'];
const [type, member] = ['flotilla/store > Options = interface Options {}', 'Options > ttl = ttl?: number;'];
const all = [command, flag, type, member];
const cases: Record<string, readonly [current: string[], changes: string[], unlisted: string[], needless: string[]]> = {
  'a new name needs no entry': [[...all, 'flotilla up > --new'], ['# A comment.', ''], [], []],
  'a removed flag needs an entry': [[command, type, member], [], [flag], []],
  "another command's flag is not that entry": [
    [command, type, member],
    ['flotilla down > --name: gone'],
    [flag],
    ['flotilla down > --name: gone'],
  ],
  'a longer flag is not that entry': [
    [command, type, member],
    [`${flag}-prefix: new`],
    [flag],
    [`${flag}-prefix: new`],
  ],
  'an entry needs a reason': [[command, type, member], [flag], [flag], [flag]],
  'an entry names the flag and its command': [[command, type, member], [`${flag}: it is now --cluster`], [], []],
  'a removed command is reported without its flags': [[type, member], [], [command], []],
  'a changed type needs an entry': [[command, flag, type, 'Options > ttl = ttl: number;'], [], [member], []],
  'an entry names the member and its type': [[command, flag, type], ['Options > ttl: gone'], [], []],
  'an entry for an unchanged name is reported': [all, ['Options > ttl: gone'], [], ['Options > ttl: gone']],
};
for (const [title, [current, changes, unlisted, needless]] of Object.entries(cases))
  void t.test(title, async (t) => {
    t.strictSame(compareNames(all, { current, changes: changes.join('\n') }), { unlisted, needless });
  });

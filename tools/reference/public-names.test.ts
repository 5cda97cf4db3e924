/** Tests the check that no public name disappears without an entry in the changelog. */
import t from 'tap';
import { exportedNames, findUnannounced, namesOnPages } from './public-names.ts';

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
const cases: Record<string, readonly [current: string[], changes: string, missing: string[]]> = {
  'a new name needs no entry': [[command, flag, type, member, 'flotilla up > --new'], '', []],
  'a removed flag needs an entry': [
    [command, type, member],
    '- `flotilla up` is faster.\n- `down --name` is gone.',
    [flag],
  ],
  'a longer flag is not that entry': [[command, type, member], '- `up --name-prefix` is new.', [flag]],
  'an entry names the flag and its command': [[command, type, member], '- `up --name` is now `--cluster`.', []],
  'a removed command is reported without its flags': [[type, member], '', [command]],
  'a changed type needs an entry': [
    [command, flag, type, 'Options > ttl = ttl: number;'],
    '- `ttl` is nice.',
    [member],
  ],
  'an entry names the member and its type': [[command, flag, type], '- `Options.ttl` is gone.', []],
};
for (const [title, [current, changes, missing]] of Object.entries(cases))
  void t.test(
    title,
    async (t) => void t.strictSame(findUnannounced([command, flag, type, member], { current, changes }), missing),
  );

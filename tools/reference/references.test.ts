/**
 * Checks that the generated pages in `docs/reference` are current and complete, and that the tutorials use only
 * commands that exist.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describeOptions } from '@flotilla/base';
import { boolean, integer, list, mapping, withDefault } from '@flotilla/base/schema';
import t from 'tap';
import { matchesShownOutput, readTutorial, tutorialsDirectory } from '#e2e/tutorials/pages.js';
import { type Command, fullName, helpText, loadComponentCommands, program } from './commands.ts';
import { keyItems } from './configs.ts';
import { generatePages, referenceDirectory } from './pages.ts';
import { schemaKeys } from './schema-keys.ts';

const committedPage = (name: string): string => readFileSync(join(referenceDirectory, name), 'utf8');

t.test('the generated pages in docs/reference are those that `make docs` writes', async (t) => {
  const pages = await generatePages();
  const generated = readdirSync(referenceDirectory).filter(
    (name) => name.endsWith('.json') || (name.endsWith('.md') && committedPage(name).includes('<!-- `make docs`')),
  );
  t.strictSame(generated.toSorted(), Object.keys(pages).toSorted());
  for (const [name, content] of Object.entries(pages))
    t.equal(committedPage(name), content, `${name} is current; if not, run make docs`);
});

t.test(
  "the reference pages have a section for every command, which lists every flag in that command's help",
  async (t) => {
    const below = (command: Command): readonly Command[] => command.commands.flatMap((one) => [one, ...below(one)]);
    const helps = [
      ...below(program).map((command) => [fullName(command), helpText(command)] as const),
      ...(await loadComponentCommands()).map(({ usage, flags }) => [usage, describeOptions(flags)] as const),
    ];
    const sections = (committedPage('commands.md') + committedPage('components.md')).split(/^#+ /m);
    const missing = helps.flatMap(([name, help]) => {
      const section = sections.filter((one) => one.startsWith(`${name}\n`)).join('');
      const flags = help.match(/(?<=^ {2}(-\w, )?)--(?!help )[\w=-]+/gm) ?? [];
      const isListed = (flag: string): boolean => new RegExp(`^- \`(-\\w, )?${flag}[ \`]`, 'm').test(section);
      return section === '' ? [name] : flags.filter((flag) => !isListed(flag)).map((flag) => `${name} ${flag}`);
    });
    t.strictSame(missing, ['flotilla __complete'], 'only the hidden command for shell completion is left out');
  },
);

t.test('schemaKeys finds the keys in nested mappings and in list entries, with their defaults', async (t) => {
  const bounds = { min: 0, max: 2 };
  const schema = mapping({
    store: withDefault(mapping({ tls: withDefault(boolean, true) }), {}),
    ports: withDefault(list(integer(1, 9), bounds), []),
    nodes: withDefault(list(mapping({ size: integer(1, 3) }), bounds), []),
  });
  const descriptions = { 'store.tls': 'A.', ports: 'B.', nodes: 'C.', 'nodes[].size': 'D.' };
  t.strictSame(keyItems(schemaKeys(schema), descriptions).split('\n'), [
    '- `store.tls`: A. Value: true or false. Default: `true`.',
    '- `ports`: B. Value: a list of 0 to 2 entries, each of which is a whole number from 1 to 9. Default: none.',
    '- `nodes`: C. Value: a list of 0 to 2 entries. Default: none.',
    '- `nodes[].size`: D. Value: a whole number from 1 to 3. Required.',
  ]);
});

t.test(
  'generating the config reference fails if a key has no description, or if a description has no key',
  async (t) => {
    t.throws(() => keyItems([{ name: 'added' }], {}), /describe the key added/);
    t.throws(() => keyItems([], { removed: 'A.' }), /do not exist: removed/);
  },
);

/** Returns the words of a command line that are neither a subcommand, an argument nor a flag of `command`. */
function unknownWords(command: Command, words: readonly string[]): readonly string[] {
  const [first = '', ...rest] = words;
  if (command.commands.length > 0) {
    const subcommand = command.commands.find((one) => one.name() === first);
    return subcommand ? unknownWords(subcommand, rest) : [first];
  }
  const flags = command.options.flatMap(({ long, short }) => [long, short]);
  return words.filter((word) => word.startsWith('-') && !flags.includes(word));
}

t.test('every flotilla command and flag in the tutorials exists', async (t) => {
  t.strictSame(unknownWords(program, ['image', 'bake']), ['bake']);
  t.strictSame(unknownWords(program, ['up', '--detach', '--fast']), ['--fast']);
  for (const page of readdirSync(tutorialsDirectory)) {
    const scripts = readTutorial(page).map((step) => (step.type === 'commands' ? step.script : ''));
    const lines = scripts.join('').match(/(?<=(^|\()flotilla )[^#)\n]+/gm) ?? [];
    t.not(lines.length, 0, `${page} has commands`);
    t.strictSame(
      lines.flatMap((line) => unknownWords(program, line.trim().split(' '))),
      [],
      page,
    );
  }
});

t.test(
  'matchesShownOutput ignores durations, IDs, spacing and omitted text, but rejects different words',
  async (t) => {
    const cases = [
      ['node-1   Ready   7s', 'node-1 Ready 1m12s', true],
      ['node-1   Ready   7s', 'node-1 NotReady 7s', false],
      ['3 of 3 nodes', '2 of 3 nodes', false],
      ['The history of 124 calls', 'The history of 94 calls', true],
      ['backup 4f2a91c0', 'backup 12345678', true],
      ['first\n…\nlast', 'first\nlast', true],
      ['first\n…\nlast', 'first\na\nb\nlast', true],
      ['token … (secret)', 'token abc (secret)', true],
      ['first', 'first\nwarning', false],
      ['', 'warning', false],
    ] as const;
    for (const [shown, printed, expected] of cases)
      t.equal(matchesShownOutput({ shown, printed }), expected, JSON.stringify([shown, printed]));
  },
);

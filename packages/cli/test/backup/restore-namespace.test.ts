/** Tests how `backup restore-namespace` gets its plan confirmed, and how it reports the outcome. */
import { type Options, withStreams } from '../support/flotilla.ts';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import t from 'tap';
import type { NamespaceRestoreFlags } from '../../dist/backup/restore-namespace.js';

const { restoreInteractively } = await import('../../dist/backup/restore-namespace.js');

async function restore(flags: Partial<NamespaceRestoreFlags>, input: Options = {}, problems: readonly string[] = []) {
  const result = { text: '', stderr: '', restored: undefined as object | undefined };
  const write = (text: string): void => void (result.text += text);
  await withStreams(result, input, () =>
    restoreInteractively({ ...flags, namespace: 'shop' }, { write }, async ({ confirm, ...request }) => {
      if (!(await confirm(['Plan:', 'create\x1bweb']))) return undefined;
      result.restored = request;
      return { problems };
    }),
  ).catch((error: unknown) => write(`${errorCodeOf(error)}: ${errorMessageOf(error)}`));
  return result;
}

void t.test('restore-namespace shows its plan, and carries it out only after --yes or a typed yes', async (t) => {
  const [done, refused] = [
    'Namespace shop is restored.\n',
    'NOT_CONFIRMED: nothing was changed: --yes confirms the plan',
  ];
  const cases: readonly (readonly [Partial<NamespaceRestoreFlags>, Options, string])[] = [
    [{ yes: true }, {}, done],
    [{}, { typed: 'y\n' }, done],
    [{}, { typed: '\n' }, refused],
    [{}, { piped: 'y\n' }, refused],
    [{ yes: true, dryRun: true }, {}, ''],
  ];
  for (const [flags, input, ending] of cases) {
    const { text, stderr, restored } = await restore(flags, input);
    t.equal(text, `Plan:\ncreate web\n${ending}`);
    t.strictSame(restored, ending === done ? { namespace: 'shop', backup: undefined, overwrites: false } : undefined);
    t.equal(stderr.includes('Carry out this plan?'), 'typed' in input);
  }
});

void t.test('restore-namespace honors --backup and --overwrite, and fails with all that it left out', async (t) => {
  const { text, restored } = await restore({ yes: true, backup: 'ab', overwrite: true }, {}, ['a\nb', 'c\x07d']);
  t.strictSame(restored, { namespace: 'shop', backup: 'ab', overwrites: true });
  t.match(text, /\nRESTORE_INCOMPLETE: not everything was restored:\n {2}a\n {2}b\n {2}c d$/);
});

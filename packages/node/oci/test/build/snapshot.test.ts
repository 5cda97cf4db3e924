/** Tests builds that begin with a container's files, as `compose commit` does. */
import { Readable } from 'node:stream';
import t from 'tap';
import { openBuilder } from '../support/builder.ts';
import { packTar } from '../support/image-bench.ts';

void t.test("a snapshot deletes the image's files that the container lacks, unless a mount hides them", async (t) => {
  const { build } = await openBuilder(t);
  async function commit(...names: readonly string[]) {
    const archive = Readable.from([await packTar(names.map((name) => ({ name })))]);
    const snapshot = { archive, mountPoints: ['/', '/old', '/etc/group'], config: { User: 'web' }, author: 'me' };
    return build({ Dockerfile: 'FROM base' }, { snapshot });
  }
  const { files, document } = await commit('etc/', 'new');
  t.strictSame([...files.keys()].sort(), ['/etc', '/etc/group', '/new', '/old', '/old/file']);
  t.hasStrict(document, { author: 'me', config: { User: 'web' } });
  await t.rejects(commit('.wh.old'), /cannot begin with/);
});

void t.test("a snapshot of a container that has only one user keeps the owners of the image's files", async (t) => {
  const { build } = await openBuilder(t);
  async function commit(uids: Readonly<Record<string, number>>) {
    const entries = Object.entries(uids).map(([name, uid]) => ({ name, text: name, uid, gid: uid }));
    const snapshot = { archive: Readable.from([await packTar(entries)]), mountPoints: [], config: {} };
    const { files } = await build({ Dockerfile: 'FROM base' }, { snapshot });
    return Object.keys(uids).map((name) =>
      [files.get(`/${name}`)?.kind.split(' ').at(-1), files.get(`/${name}`)?.text].join(' '),
    );
  }
  t.strictSame(await commit({ 'etc/group': 5, 'old/file': 5, new: 5 }), ['0:0 etc/group', '7:8 old/file', '5:5 new']);
  t.strictSame(await commit({ 'etc/group': 0, 'old/file': 5 }), ['0:0 etc/group', '5:5 old/file']);
});

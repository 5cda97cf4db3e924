import { OperatingError, tolerate, tolerateAsync } from '@flotilla/base';
import t from 'tap';

const failWith = (code: string) => (): never => {
  throw new OperatingError(code, 'failed');
};

t.test('tolerate returns undefined for the given codes, and passes on results and other errors', async (t) => {
  const codes = ['ENOENT', 'EACCES'];
  t.equal(
    tolerate(codes, () => 0),
    0,
  );
  t.equal(tolerate(codes, failWith('EACCES')), undefined);
  t.throws(() => tolerate(codes, failWith('EIO')), { code: 'EIO' });
  t.throws(() => tolerate(codes, () => BigInt('x')), SyntaxError);
  t.equal(await tolerateAsync(codes, async () => 0), 0);
  t.equal(await tolerateAsync(codes, async () => failWith('ENOENT')()), undefined);
  t.equal(await tolerateAsync(codes, failWith('ENOENT')), undefined, 'also if the work throws at once');
  await t.rejects(
    tolerateAsync(codes, async () => failWith('EIO')()),
    { code: 'EIO' },
  );
});

/** Tests the parsing of command-line flags and environment variables, and the generated help text. */
import t from 'tap';
import { type OptionTable, describeOptions, parseOptions } from '@flotilla/base';

const table = {
  name: { kind: 'string', default: 'default', help: 'name of the member' },
  'data-dir': { kind: 'string', help: 'directory of the data' },
  'election-timeout': { kind: 'integer', default: 1000, min: 10, max: 50_000, help: 'milliseconds' },
  'strict-reconfig-check': { kind: 'boolean', default: true, help: 'refuse risky changes' },
  'listen-client-urls': { kind: 'list', default: ['http://localhost:2379'], help: 'where clients connect' },
  issuer: { kind: 'list', default: ['own'], help: 'who signs tokens' },
  claim: { kind: 'list', keepsCommas: true, default: [], help: 'what tokens say' },
} as const satisfies OptionTable;

const parse = (argv: string[], env: Record<string, string> = {}) =>
  parseOptions(table, { argv, env, envPrefix: 'ETCD_' });

t.test('parseOptions accepts flags with one or two dashes and with an attached or separate value', (t) => {
  const values = parse([
    '--name=a',
    '-data-dir',
    '/x',
    '--strict-reconfig-check=false',
    '--listen-client-urls',
    'b, c',
  ]);
  t.equal(values.name, 'a');
  t.equal(values['data-dir'], '/x');
  t.equal(values['strict-reconfig-check'], false);
  t.same(values['listen-client-urls'], ['b', 'c']);
  t.equal(values['election-timeout'], 1000);
  t.end();
});

t.test('parseOptions concatenates the values of a repeated list flag', (t) => {
  const argv = [
    '--listen-client-urls=a',
    '--listen-client-urls=b,c',
    '--issuer=a',
    '--issuer=b,c',
    '--claim=a',
    '--claim=b,c',
  ];
  const values = parse(argv, { ETCD_ISSUER: 'from-env' });
  t.same(values['listen-client-urls'], ['a', 'b', 'c']);
  t.same(values.issuer, ['a', 'b', 'c']);
  t.same(values.claim, ['a', 'b,c']);
  t.end();
});

t.test('parseOptions rejects a non-list flag that is repeated with different values', (t) => {
  for (const [flag, first, second] of [
    ['--name', 'a', 'b'],
    ['--election-timeout', '100', '200'],
    ['--strict-reconfig-check', 'true', 'false'],
  ]) {
    const message = `${flag} takes one value, but is given twice with different values`;
    t.throws(() => parse([`${flag}=${first}`, `${flag}=${second}`]), { code: 'INVALID_OPTIONS', message });
    t.strictSame(parse([`${flag}=${first}`, `${flag}=${first}`]), parse([`${flag}=${first}`]));
  }
  t.end();
});

t.test('in parseOptions, a flag overrides the environment variable, which overrides the default', (t) => {
  const env = { ETCD_NAME: 'from-env', ETCD_ELECTION_TIMEOUT: '500' };
  t.equal(parse([], env).name, 'from-env');
  t.equal(parse(['--name', 'flag'], env).name, 'flag');
  t.equal(parse([], env)['election-timeout'], 500);
  t.end();
});

t.test('parseOptions treats an empty environment variable as unset', async (t) => {
  const env = { ETCD_NAME: '', ETCD_ELECTION_TIMEOUT: '', ETCD_STRICT_RECONFIG_CHECK: '', ETCD_ISSUER: '' };
  t.strictSame(parse([], env), parse([]));
});

t.test("parseOptions accepts Go's spellings of booleans", async (t) => {
  const read = (text: string) => parse([`--strict-reconfig-check=${text}`])['strict-reconfig-check'];
  t.strictSame(['1', 't', 'True', '0', 'F', 'FALSE'].map(read), [true, true, true, false, false, false]);
});

t.test('parseOptions reports all problems of a command line in one error', (t) => {
  try {
    parse(['--election-timeout=5', '--nope', 'stray', '--strict-reconfig-check=maybe', '--name']);
    t.fail('must throw');
  } catch (error) {
    t.match(error, { code: 'INVALID_OPTIONS' });
    const lines = (error as Error).message.split('\n');
    t.same(lines, [
      'unknown flag --nope',
      'unexpected argument "stray"',
      'flag --name needs a value',
      '--election-timeout: "5" is not a whole number from 10 to 50000',
      '--strict-reconfig-check: "maybe" is neither true nor false',
    ]);
  }
  t.end();
});

t.test('describeOptions lists every flag with its default and its environment variable', (t) => {
  const help = describeOptions(table, 'ETCD_');
  t.match(help, /--election-timeout INTEGER\s+milliseconds \(default 1000\) \[ETCD_ELECTION_TIMEOUT\]/);
  t.equal(help.trimEnd().split('\n').length, Object.keys(table).length);
  t.end();
});

/**
 * Runs `etcdctl user`, `role` and `auth`, and other commands as various users, against a member and a real etcd, and
 * compares the output.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import t from 'tap';
import { hasEtcd, startEtcd } from '@flotilla/mvcc/test/support/etcd';
import { planCluster, startAll } from '../support/cluster.ts';

const etcdctl = '/usr/bin/etcdctl';
const skip = hasEtcd && existsSync(etcdctl) ? false : 'etcd or etcdctl is not installed';

/**
 * Runs etcdctl, and returns its exit code, stdout and stderr as one string. The client's own JSON log lines are
 * dropped.
 */
function run(endpoint: string, args: readonly string[], input: string): Promise<string> {
  const child = spawn(etcdctl, [`--endpoints=${endpoint}`, '--command-timeout=60s', ...args], {
    env: { ...process.env, ETCDCTL_API: '3' },
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  const [output, errors]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on('data', (data: Buffer) => output.push(data));
  child.stderr.on('data', (data: Buffer) => errors.push(data));
  // Ignore EPIPE: a command that does not read stdin may exit before the input is written.
  child.stdin.on('error', () => undefined);
  child.stdin.end(input);
  return new Promise((resolve) => {
    child.once('close', (code) => {
      const lines = Buffer.concat(errors).toString().split('\n');
      const errorLines = lines.filter((line) => line !== '' && !line.startsWith('{"level"')).join('\n');
      resolve(`${code}\n${Buffer.concat(output).toString()}${errorLines}`);
    });
  });
}

/** The etcdctl commands to run in order, one per line. Text after `<` is passed on stdin. */
const commands = `
auth enable
user add root:root
user add root:root
user add alice --interactive=false <alice
user add cert --no-password
user list
user get alice
user get nobody
role add readers
role add readers
role add all
role grant-permission readers read a
role grant-permission readers read b --prefix
role grant-permission readers readwrite k m
role grant-permission readers write f --from-key
role grant-permission nobody read a
role get readers
role revoke-permission readers a
role revoke-permission readers a
role revoke-permission readers b --prefix
role get readers
role list
role get nobody
role grant-permission all readwrite --prefix ''
user grant-role alice readers
user grant-role alice nobody
user grant-role nobody readers
user get alice
user get alice --detail
user revoke-role alice all
user grant-role root root
auth enable
user list
put l 1
--user=alice:wrong get l
--user=nobody:x get l
--user=alice:alice put l 1
--user=alice:alice get l
--user=alice:alice get l --print-value-only
--user=alice:alice get k m
--user=alice:alice get k z
--user=alice:alice put a 1
--user=alice:alice del l
--user=alice:alice user list
--user=alice:alice user get alice
--user=alice:alice user get root
--user=alice:alice role get readers
--user=alice:alice role get all
--user=alice:alice auth disable
--user=alice --password=alice get l
--user=root:root put a 1
--user=root:root get --prefix '' --keys-only
--user=root:root user passwd alice --interactive=false <other
--user=alice:alice get l
--user=alice:other get l
--user=root:root user revoke-role alice readers
--user=alice:other get l
--user=root:root user delete root
--user=root:root user revoke-role root root
--user=root:root role delete readers
--user=root:root role list
--user=root:root user delete alice
--user=root:root user delete alice
--user=alice:other get l
--user=root:root get a --consistency=s
--user=root:root txn <
--user=root:root auth disable
put b 1
auth disable
`;

t.test("etcdctl's auth commands print the same output against a member as against a real etcd", { skip }, async (t) => {
  const [plan, etcd] = [await planCluster(1, { 'bcrypt-cost': 4 }), await startEtcd(['--bcrypt-cost=4'])];
  const servers = await startAll(plan);
  t.teardown(async () => {
    await Promise.all([...servers.map((store) => store.close()), etcd.stop()]);
    await plan.clean();
  });
  for (const line of commands.trim().split('\n')) {
    const [command = '', input = ''] = line.split(' <');
    const args = command.split(' ').map((word) => (word === "''" ? '' : word));
    const [ours, theirs] = await Promise.all([plan.endpoints[0] ?? '', etcd.target].map((at) => run(at, args, input)));
    t.equal(ours, theirs, line);
  }
});

/** Tests that a cluster inherits neither the Node options nor the umask of the user's shell. */
import { emptyHome, write } from '../support/home.ts';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { restartInClusterEnvironment } from '../../dist/local-cluster/clean-restart.js';
import { createProgram } from '../../dist/program.js';

t.afterEach(emptyHome);

t.test(
  "only an up in the foreground restarts without the shell's Node options, and relays signals and the exit code",
  async (t) => {
    const handlers = new Map<string, () => void>();
    override(t, process, 'execve', undefined);
    override(t, process, 'execPath', '/bin/sh');
    override(t, process, 'argv', ['node', write('script', 'exit $NODE_DEBUG$FLOTILLA_STAND_IN$1'), '7']);
    override(t, process, 'env', { PATH: process.env['PATH'] });
    override(t, process, 'on', (name: string, handler: () => void) => handlers.set(name, handler));
    t.equal(await restartInClusterEnvironment([]), undefined);
    process.env['NODE_DEBUG'] = '1';
    for (const line of ['--detach', '--service', '--help', '-h'])
      t.equal(await restartInClusterEnvironment(line.split(' ')), undefined, line);
    t.equal(await restartInClusterEnvironment([]), 17);
    t.strictSame([...handlers.keys()], ['SIGINT', 'SIGTERM', 'SIGHUP']);
    write('script', 'exec sleep 600');
    const restarted = restartInClusterEnvironment([]);
    handlers.get('SIGTERM')?.();
    t.equal(await restarted, 143);
  },
);

t.test("commands that write files for pods set the umask, and those that write the user's files keep it", async (t) => {
  const takeCalls = t.capture(process, 'umask', () => 0);
  const setsUmask = async (line: string): Promise<boolean> => {
    const program = await createProgram({ screen: {}, env: {} } as never);
    const words = line.split(' ');
    const command = words.reduce(
      (parent, word) => parent.commands.find((one) => one.name() === word) ?? parent,
      program,
    );
    await command
      .action(() => undefined)
      .parent?.parseAsync([command.name(), ...words.filter((word) => word === 'x')], { from: 'user' });
    return takeCalls().length > 0;
  };
  const cases = {
    up: true,
    'image build x': true,
    'image save x': false,
    'compose cp x x': false,
    'backup list': false,
  };
  for (const [line, expected] of Object.entries(cases)) t.equal(await setsUmask(line), expected, line);
});

/** Tests the advice that `init` and `join` give about firewalls. */
import { OperatingError } from '@flotilla/base';
import { podNetworks } from '@flotilla/network';
import t from 'tap';
import { adviseOpeningServer, describePortsToOpen, withAdvice } from '../../dist/set-up/firewall-advice.js';
import { addFirewallCommands } from '../../dist/status/firewall-remedies.js';
import { mayBeFirewalled } from '../../dist/trust/discovery.js';

const podNetwork = podNetworks.encrypted;

t.test('a machine with a firewall is told how to open its ports for other machines and for clients', async (t) => {
  t.equal(
    describePortsToOpen({
      role: 'worker',
      address: '192.0.2.2',
      subnet: '192.0.2.0/24',
      firewall: 'ufw',
      podNetwork,
    }).join('\n'),
    `
ufw is active. Flotilla has allowed the traffic of its own pods, and has opened no port.
To open the ports that the other machines need, run this, and repeat it for each machine outside 192.0.2.0/24:

    sudo ufw allow from 192.0.2.0/24 to any port 10250,10053 proto tcp
    sudo ufw allow from 192.0.2.0/24 to any port 10053,10244 proto udp

Published ports stay closed until you open them. This opens those of Ingresses; do the same for the port of a
LoadBalancer, a node port or a host port:

    sudo ufw allow 80,443/tcp`,
  );
});

t.test("a failed join suspects a server's firewall only if that server was silent", async (t) => {
  const failure = (code: string) =>
    new OperatingError('DISCOVERY_FAILED', 'no server', {
      cause: new AggregateError([new Error('wrong CA'), new OperatingError(code, '')]),
    });
  for (const code of ['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH']) t.ok(mayBeFirewalled(failure(code)), code);
  for (const error of [failure('ECONNREFUSED'), new Error('other'), undefined]) t.notOk(mayBeFirewalled(error));
  t.match(withAdvice(failure('ETIMEDOUT'), adviseOpeningServer('192.0.2.2', podNetwork)), {
    code: 'DISCOVERY_FAILED',
    message: /^no server\nIf ufw is active there.*\n.* from 192.0.2.2 to any port 6443,[^]*\nIf firewalld is/,
    cause: { message: 'no server' },
  });
  t.equal(withAdvice(new Error('other'), []).code, 'SET_UP_FAILED');
});

t.test("addFirewallCommands needs a firewall, and never puts a Node's malformed address into a command", async (t) => {
  const findings = (['disk-full', 'api-server-blocked'] as const).map((code) => ({
    code,
    subject: 'node/a',
    cause: '',
    remedy: '',
  }));
  const advised = async (address: string, find: () => Promise<'ufw' | undefined>) =>
    (
      await addFirewallCommands(findings, { nodeName: 'a', nodes: [{ name: 'b', role: 'worker', address }] }, find)
    ).flatMap(({ code, remedy }) => (remedy ? code : []));
  t.strictSame(await advised('192.0.2.2', async () => 'ufw'), ['api-server-blocked']);
  for (const address of ['1; reboot', '$(reboot)1', '']) t.strictSame(await advised(address, async () => 'ufw'), []);
  for (const find of [async () => undefined, () => Promise.reject(new Error('denied'))])
    t.strictSame(await advised('192.0.2.2', find), []);
});

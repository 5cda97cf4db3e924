/** Tests the firewall advice that a machine gives its user, and the restoration of the IP forwarding setting. */
import { onOwnSystem } from '../support/own-system.ts';
import { sh, standIn } from '@flotilla/linux/test/support/own-machine';
import t from 'tap';
import { podNetworks } from '@flotilla/network';
import { adviseOpeningTunnel, describePortsToOpen } from '../../dist/set-up/firewall-advice.js';
import { activeFirewall, commandsToOpen } from '../../dist/system/firewall.js';
import { noteForwarding, restoreForwarding } from '../../dist/system/forwarding.js';

void t.test(
  'commandsToOpen builds ufw and firewalld commands that open ports and port ranges, for any source or for specific ones',
  async (t) => {
    const ports = [
      { protocol: 'tcp', port: 80 },
      { protocol: 'udp', port: 53 },
      { protocol: 'tcp', port: 30_000, endPort: 32_767 },
    ] as const;
    t.strictSame(commandsToOpen('ufw', ports), ['sudo ufw allow 80,30000:32767/tcp', 'sudo ufw allow 53/udp']);
    t.strictSame(commandsToOpen('ufw', [ports[1]], ['192.0.2.1', '10.0.0.0/8']), [
      'sudo ufw allow from 192.0.2.1 to any port 53 proto udp',
      'sudo ufw allow from 10.0.0.0/8 to any port 53 proto udp',
    ]);
    t.strictSame(commandsToOpen('firewalld', ports), [
      'sudo firewall-cmd --permanent --add-port=80/tcp --add-port=53/udp --add-port=30000-32767/tcp',
      'sudo firewall-cmd --reload',
    ]);
    t.strictSame(commandsToOpen('firewalld', [ports[1]], ['192.0.2.1']), [
      "sudo firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=192.0.2.1 port port=53 protocol=udp accept'",
      'sudo firewall-cmd --reload',
    ]);
  },
);

void t.test(
  "the firewall advice depends on the machine's role, its subnet, and which side is dropping the packets",
  async (t) => {
    const site = {
      role: 'worker',
      address: '192.0.2.2',
      subnet: '192.0.2.0/24',
      firewall: 'ufw',
      podNetwork: podNetworks.plain,
    } as const;
    const cases = [
      [describePortsToOpen({ ...site, firewall: undefined }), /^$/],
      [describePortsToOpen(site), /from 192.0.2.0\/24 to any port 10250,10053 proto tcp\n.* 10053,4789 proto udp/],
      [describePortsToOpen({ ...site, role: 'server' }), /port 6443,2379,2380,10080,10443,10250,10053 proto tcp/],
      [
        describePortsToOpen({ ...site, subnet: undefined }),
        /with the ADDRESS of each:\n\n +sudo ufw allow from ADDRESS /,
      ],
      [adviseOpeningTunnel(site, 0), /^No packet .*\nufw is active on this machine/],
      [adviseOpeningTunnel({ ...site, firewall: undefined }, 0), /^No packet of the pod network has arrived here.$/],
      [
        adviseOpeningTunnel(site, 1),
        /other side.\n.* there:\n +sudo ufw allow from 192.0.2.2 to any port 4789 proto udp/,
      ],
    ] as const;
    for (const [lines, expected] of cases) t.match(lines.join('\n'), expected);
  },
);

void t.test('activeFirewall detects ufw or firewalld only while it is active', onOwnSystem, async (t) => {
  for (const [ufw, firewalld, expected] of [
    ['Status: inactive', 'not running', undefined],
    ['Status: inactive', 'running', 'firewalld'],
    ['Status: active', 'not running', 'ufw'],
  ]) {
    standIn(t, 'ufw', `echo ${ufw}`);
    standIn(t, 'firewall-cmd', `echo ${firewalld}`);
    t.equal(await activeFirewall(), expected);
  }
});

void t.test(
  'restoreForwarding disables IP forwarding again, unless it was enabled before or other software now needs it',
  onOwnSystem,
  async (t) => {
    const inSysctls = (script: string): string => sh(`cd /proc/sys/net/ipv4; ${script}`).replaceAll('\n', ' ');
    const cases = [
      { before: ':', meanwhile: ':', after: '0 1' },
      { before: 'echo 1 >ip_forward', meanwhile: ':', after: '1 0' },
      { before: 'echo 0 >conf/all/accept_redirects', meanwhile: ':', after: '0 0' },
      { before: ':', meanwhile: 'echo 0 >conf/default/accept_redirects', after: '0 0' },
      {
        before: ':',
        meanwhile: 'ip link add docker0 type bridge',
        after: '1 0',
        said: /stays on, because docker0 may/,
      },
      { before: ':', meanwhile: 'ip link add pod0123abcd type veth peer name veth12', after: '0 1' },
      {
        before: 'mkdir /etc/sysctl.d /etc/ufw',
        meanwhile: 'echo "#net.ipv4.ip_forward=1" >/etc/sysctl.d/a',
        after: '0 1',
      },
      { before: ':', meanwhile: 'echo " net.ipv4.conf.all.forwarding=1" >/etc/sysctl.d/a', after: '1 0' },
      { before: 'rm /etc/sysctl.d/a', meanwhile: 'echo net/ipv4/ip_forward=1 >/etc/ufw/sysctl.conf', after: '1 0' },
      { before: 'rm /etc/ufw/sysctl.conf', meanwhile: 'echo net.ipv4.ip_forward = 1 >/etc/sysctl.conf', after: '1 0' },
    ];
    for (const { before, meanwhile, after, said = /^$/ } of cases) {
      inSysctls(`echo 0 >ip_forward; echo 1 | tee conf/all/accept_redirects conf/default/accept_redirects; ${before}`);
      noteForwarding();
      inSysctls(`echo 1 >ip_forward; ${meanwhile}`);
      noteForwarding();
      t.match(restoreForwarding() ?? '', said);
      t.equal(inSysctls('cat ip_forward conf/all/accept_redirects'), after, `${before}; ${meanwhile}`);
    }
  },
);

/**
 * Tests `flotilla up` and `flotilla doctor` for an ordinary user who is logged in over SSH, on a Debian system booted
 * with systemd.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { bootedHostsMissing, openHosts } from '../../support/hosts/hosts.ts';

const onTerm = 'echo term >>/marks/log; sleep 1; echo clean exit >>/marks/log; exit';
const container = {
  name: 'main',
  image: 'none',
  command: ['sh', '-c', `trap '${onTerm}' TERM; echo start >>/marks/log; sleep 9999 & wait`],
  volumeMounts: [{ name: 'marks', mountPath: '/marks' }],
};
const spec = { containers: [container], volumes: [{ name: 'marks', hostPath: { path: '/home/ann/project' } }] };
const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'slow' }, spec };

void t.test(
  'a cluster that is started over SSH gets a systemd scope, and warns that it will stop at logout',
  { skip: bootedHostsMissing() },
  async (t) => {
    const host = await (await openHosts(t)).boot('laptop');
    await host.sh(
      `printf '[Login]\\nUserStopDelaySec=0\\n' >>/etc/systemd/logind.conf; systemctl restart systemd-logind`,
    );
    const login = async (script: string): Promise<string> => {
      const { code, stdout, stderr } = await host.login(`mkdir -p project; cd project; ${script}`);
      if (code !== 0) throw new Error(`${script}\nexited with ${code}: ${stdout}${stderr}`);
      return stdout;
    };
    const untilLoggedOut = () =>
      until("the user's systemd has stopped", async () => (await host.run(['pgrep', '--uid=ann'])).code, {
        equals: 1,
        pauseMs: 200,
      });

    const output = await login(`flotilla up --detach --nodes 0
    systemctl --user show --property=Delegate --property=ControlGroup 'flotilla-*.scope'`);
    t.match(output, /^ControlGroup=.*\/user@1000\.service\/.*flotilla-\w+\.scope$/m, 'it gets a scope');
    t.match(output, /^Delegate=yes$/m);
    const [, remedy = ''] = /^Warning: this cluster will stop when you log out.*running: (.*)$/m.exec(output) ?? [];
    t.match(remedy, 'loginctl enable-linger', 'it says that it will not survive the logout');
    await untilLoggedOut();

    await t.test("logging out of SSH stops the cluster's pods gracefully", fullSizeOnly, async (t) => {
      writeFileSync(host.path('/home/pod.json'), JSON.stringify(pod));
      await login(`flotilla up --detach --nodes 1 --apply /home/pod.json
      timeout 120 sh -c 'until [ -e log ]; do sleep 0.2; done'`);
      await untilLoggedOut();
      t.equal(readFileSync(host.path('/home/ann/project/log'), 'utf8'), 'start\nterm\nclean exit\n');
    });

    await t.test(
      'a cluster survives a logout after `loginctl enable-linger`, and survives a reboot after `flotilla up --service`',
      fullSizeOnly,
      async (t) => {
        t.match(await login('flotilla doctor'), /^! +logout: .*\n.*\n +loginctl enable-linger$/m);
        t.notMatch(await login(`${remedy}; flotilla doctor; flotilla up --detach --nodes 0`), /log ?out/);
        await until('the session has ended', () => host.sh('loginctl list-sessions --no-legend'), {
          equals: '',
          pauseMs: 200,
        });
        t.match(
          await login('flotilla list; flotilla up --service'),
          /single +up [^]*It starts the cluster at each boot/,
        );
        await host.reboot();
        await until('the cluster is up again', async () => /single +up /.test(await login('flotilla list')), {
          pauseMs: 2_000,
        });
        await login('flotilla down --service; loginctl disable-linger');
        await untilLoggedOut();
      },
    );

    await t.test(
      'without a user D-Bus session, flotilla up warns that pods get no cgroups and that logind will kill the cluster',
      fullSizeOnly,
      async (t) => {
        await host.sh(`dpkg --remove dbus-user-session
      echo KillUserProcesses=yes >>/etc/systemd/logind.conf; systemctl restart systemd-logind`);
        t.match(
          await login('flotilla up --detach; flotilla down'),
          /Warning: pods get no cgroups.*\nWarning: this cluster will stop when you log out, because logind kills/,
        );
      },
    );
  },
);

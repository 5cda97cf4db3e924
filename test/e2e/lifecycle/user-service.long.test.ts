/** Tests `flotilla up --service` under a real systemd user manager. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { sourceFile } from '../../support/hosts/commands.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { eventually } from '../machines/machines.ts';
import { flotillaCommand } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';

const skip = hostsMissing() || missingTools('systemd-analyze');

void t.test(
  'a cluster that was installed with flotilla up --service starts again after a power loss',
  { skip },
  async (t) => {
    const host = await (await openHosts(t)).add('laptop');
    const variables = 'HOME=/var/lib/ann XDG_RUNTIME_DIR=/run/ann XDG_STATE_HOME= KUBECONFIG=';
    let systemd = '';
    const asRoot = (...argv: readonly string[]): Promise<string> =>
      host.sh('nsenter --all --target "$@"', systemd, ...argv);
    const user = `setpriv --reuid 65534 --regid 65534 --clear-groups env ${variables}`.split(' ');
    const sh = (script: string): Promise<string> =>
      asRoot(...user, 'sh', '-ec', `flotilla() { "$0" "$@"; }; cd ~/*project; ${script}`, flotillaCommand);
    const boot = async (): Promise<void> => {
      [, systemd = ''] = await host.start(['sh', sourceFile('systemd.sh')]).printed(/^systemd is process (\d+)$/m);
      await asRoot('install', '-d', '-o', '65534', '/run/ann', '/var/lib/ann', '/var/lib/ann/100% $my project');
    };
    const logIn = async (): Promise<void> => {
      const environment = `${variables} SYSTEMD_UNIT_PATH=/var/lib/ann/.config/systemd/user:/run/units`;
      const unit = `[Service]\nType=notify\nUser=65534\nDelegate=yes\nEnvironment=${environment}\nExecStart=/lib/systemd/systemd --user`;
      await asRoot(
        'sh',
        '-ec',
        'echo "$0" >/run/units/ann.service; systemctl daemon-reload; systemctl start ann',
        unit,
      );
    };
    const units = (): Promise<string> => sh('find ~/.config -name "flotilla*" -type f');

    await boot();
    await t.rejects(sh('flotilla up --service'), /no systemd runs for this user/);
    await logIn();
    await t.rejects(sh('flotilla up --name demo --apply missing.yaml --service'), /flotilla: .*missing\.yaml/);
    t.equal(await units(), '');
    t.match(
      await sh('flotilla up --name demo --nodes 2 --service'),
      /pods have their own network[^]*Cluster demo is up[^]*enable-linger/,
    );
    await sh('flotilla example | flotilla apply -f -; sync -f .');

    await host.powerOff();
    await host.powerOn();
    await boot();
    await logIn();
    await eventually('the cluster is up', async () => /demo +up +2 +yes/.test(await sh('flotilla list')));
    await eventually('its pods answer', async () => (await sh('curl -sm 2 $(flotilla url web)')).includes('hello'));

    await t.test(
      "a cluster's systemd unit is updated when its project moves, and is removed when the cluster is destroyed",
      fullSizeOnly,
      async (t) => {
        await sh('flotilla down; mv "$PWD" ../moved-project');
        await sh('flotilla up --detach');
        t.match(await units(), /^\S+flotilla-moved-project-demo-\w+\.service$/);
        t.match(await sh('flotilla down --service'), /its service is removed/);
        await sh('flotilla up --service; flotilla destroy --yes');
        t.equal(await units(), '');
      },
    );
  },
);

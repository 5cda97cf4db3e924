/**
 * Importing this module first runs the test file in Linux namespaces with private `/etc`, `/var/lib` and `/var/log`
 * directories and a private network, in which `eth0` has the addresses 192.0.2.1 to 192.0.2.3.
 */
import { statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';

export const onOwnSystem = onOwnMachine('nft', 'bridge', 'perl');

if (onOwnSystem.skip === false) {
  sh(`mkdir -p /run/etc/systemd/system
    for name in alternatives hosts passwd group protocols; do [ ! -e /etc/$name ] || cp -R /etc/$name /run/etc; done
    mount --bind /run/etc /etc
    mount -t tmpfs -o mode=755 none /var/lib
    mount -t tmpfs -o mode=755 none /var/log
    ip link add eth0 type veth peer name peer0
    ip link set eth0 up; ip link set peer0 up
    for host in 1 2 3; do ip address add 192.0.2.$host/24 dev eth0; done`);
  // In an ordinary user's namespace, /tmp appears to belong to another user, and Flotilla refuses to keep state there.
  if (statSync(tmpdir()).uid !== 0) process.env['TMPDIR'] = sh('mktemp -d /run/tmp-XXXX');
}

/** A home router in front of one test host. It masquerades with random ports, and lets in only replies. */
import type { Commands } from './commands.ts';

/** The address of every host behind NAT, because different sites use the same private addresses. */
export const privateAddress = '192.168.7.20';
export const privateGateway = '192.168.7.1';

export interface NatRouter {
  /** The PID, on the test network's router, of a process in the NAT router's network namespace. */
  readonly pid: string;
  /** Gives the link `wan` this address, and forgets all mappings. */
  setPublicAddress(address: string, gateway: string): Promise<void>;
  stop(): Promise<void>;
}

/** @param hostPid the PID, on the test network's router, of a process of the host, which gets the link `eth0` */
export async function startNatRouter(outside: Commands, hostPid: string): Promise<NatRouter> {
  const keeper = outside.start(['unshare', '--net', 'sh', '-c', 'echo $$; exec sleep infinity']);
  const [, pid = ''] = await keeper.printed(/^(\d+)\n/);
  const sh = (script: string) => outside.sh('nsenter --target "$1" --net sh -ec "$2"', pid, script);
  await outside.sh(`ip link add lan netns ${pid} type veth peer name eth0 netns ${hostPid}`);
  await sh(`ip link set lan up; ip address add ${privateGateway}/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward
    nft 'table ip nat {
      chain leaving { type nat hook postrouting priority 100; oifname wan masquerade random; }
      chain passing { type filter hook forward priority 0; iifname wan ct state != { established, related } drop; }
      chain ending { type filter hook input priority 0; iifname wan drop; }
    }'`);
  return {
    pid,
    async setPublicAddress(address, gateway) {
      await sh(`ip link set wan up; ip -4 address flush dev wan; ip address add ${address}/24 dev wan
        ip route replace default via ${gateway}; conntrack --flush 2>/dev/null`);
    },
    stop: async () => void (await keeper.stop('SIGKILL')),
  };
}

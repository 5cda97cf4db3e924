/**
 * End-to-end tests of the networking of default rootless clusters (`flotilla up`). They run on a test host that
 * imitates a laptop, with a LAN and its own routing table.
 */
import { chmodSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { flotillaCommand } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { unprivilegedUser } from '../../support/unprivileged.ts';

/**
 * Two addresses of servers on the office LAN. The first falls in the default pod range, and the second in Kubernetes'
 * usual Service range.
 */
const office = ['10.244.0.77', '10.100.0.5'] as const;

/** Returns the command line of an HTTP server that responds with the IP address at which it was reached. */
const serve = (port: number, host = '0.0.0.0'): readonly string[] => [
  'node',
  '-e',
  `http.createServer((q, r) => r.end(q.socket.localAddress)).listen(${port}, '${host}', () => console.log('up')); process.on('SIGTERM', process.exit)`,
];

/** A Node.js script for a DNS server at 127.0.0.1:8600 that answers every query with 192.0.2.99. */
const nameServer = `const socket = dgram.createSocket('udp4', (query, from) => {
  const question = query.subarray(12, query.indexOf(0, 12) + 5).toString('hex');
  const answer = query.toString('hex', 0, 2) + '81800001000100000000' + question + 'c00c00010001000000000004c0000263';
  socket.send(Buffer.from(answer, 'hex'), from.port, from.address);
}).bind(8600, '127.0.0.1', () => console.log('up'))`;

t.test(
  'flotilla up on a laptop in an office LAN serves Ingresses and load balancers, and avoids address conflicts',
  { skip: hostsMissing() || missingTools('kubectl', 'curl') },
  async (t) => {
    const hosts = await openHosts(t);
    const { outside } = hosts;
    // Let unprivileged users enter this directory, because it contains the test host's `flotilla` command.
    chmodSync(hosts.directory, 0o755);
    const laptop = await hosts.add('laptop');
    const projectOf = (name: string, wantedUid: number) => {
      const { uid = 0 } = unprivilegedUser(flotillaCommand, wantedUid);
      const become = `cd /var/lib/${name}; export HOME=$PWD; export KUBECONFIG=$(echo $HOME/.local/state/flotilla/projects/*/single/kubeconfig)
      exec setpriv --reuid=${uid} --regid=${uid} --clear-groups sh -ec "$@"`;
      return { uid, sh: (script: string, ...args: readonly string[]) => laptop.sh(become, script, 'sh', ...args) };
    };
    const [first, copy] = [projectOf('first', 65_534), projectOf('copy', 65_533)];
    const retrying = 'curl -sSf -m 5 --retry 60 --retry-delay 1 --retry-all-errors';
    const get = (url: string): Promise<string> => laptop.sh(`${retrying} ${url}`);
    const eventually = (script: string, pattern: RegExp): Promise<void> =>
      until(`${script} prints ${pattern}`, async () => pattern.test(await first.sh(script)), { pauseMs: 500 });

    await outside.sh('for address; do ip address add $address/32 dev lo; done', ...office);
    await outside.start(serve(8000)).printed(/up/);
    await laptop.sh(`install -d -o ${first.uid} /var/lib/first`);
    await first.sh(
      `flotilla up --detach
    export KUBECONFIG=$(flotilla kubeconfig --path)
    kubectl create deployment web --image=none -- "$@"
    kubectl expose deployment web --type=LoadBalancer --port=80
    kubectl label node node-1 disk=fast
    kubectl create ingress shop --class=nginx '--rule=shop.localhost/*=web:80' '--rule=shop.example/cart*=web:80'`,
      ...serve(80),
    );
    const webUrl = await first.sh('flotilla url web');

    await t.test(
      'an Ingress of the class nginx is served after running the kubectl command that its warning Event suggests',
      async (t) => {
        const event = "kubectl get events --field-selector=reason=IngressClassNotServed -o 'jsonpath={..message}'";
        await eventually(event, /"nginx" not found/);
        await first.sh(/kubectl .*/.exec(await first.sh(event))?.[0] ?? 'false');
        // Wait for the address here, because `flotilla url` waits only 5 s. The first Ingress gets its address only after
        // rules for it have been added to every pod's network namespace.
        await eventually("kubectl get ingress shop -o 'jsonpath={..ip}'", /\d/);
        const urls = (await first.sh('flotilla url shop')).split('\n');
        t.match(urls, [/^http:\/\/shop\.localhost:\d+\/$/, /^http:\/\/shop\.example\.localhost:\d+\/cart$/]);
        for (const url of urls) t.match(await get(url), /^10\.244\./);
      },
    );

    await t.test('a pod reaches an Ingress at the same URLs as the browser on the laptop', async (t) => {
      const url = await first.sh('flotilla url shop | head -1');
      const address = await first.sh("kubectl get ingress shop -o 'jsonpath={..ip}'");
      // curl resolves NAME.localhost to 127.0.0.1 itself, as browsers do. Most other programs use DNS, so the script
      // tests both ways.
      const script = `curl -sSf -w '\\n' $1
      address=$(getent ahostsv4 shop.localhost | awk '{ print $1; exit }')
      curl -sSf -w '\\n' --connect-to ::$address: $1
      curl -sSfk -w '\\n' --connect-to ::$address: https://shop.localhost/
      curl -sSf -w '\\n' -H Host:shop.localhost $2:8080`;
      const answers = /^(10\.244\.\S+\n?){4}$/;
      t.match(await first.sh('kubectl exec deploy/web -- sh -ec "$1" sh "$2" "$3"', script, url, address), answers);
      const inNewPod = async (name: string, spec: object): Promise<string> => {
        await first.sh(
          'kubectl run "$1" --image=none --restart=Never --overrides="$2" --command -- sh -ec "$3" sh "$4" "$5"',
          name,
          JSON.stringify({ spec }),
          script,
          url,
          address,
        );
        await eventually(`kubectl get pod ${name} -o 'jsonpath={.status.phase}'`, /Succeeded|Failed/);
        return first.sh(`kubectl logs ${name}`);
      };
      t.match(await inNewPod('later', {}), answers, 'in a pod that starts after the Ingress');
      t.match(await inNewPod('on-node', { hostNetwork: true }), answers, "in the node's network");
      const { port } = new URL(url);
      const own = `http.createServer((q, r) => r.end('own')).listen(${port}, '127.0.0.1', () =>
      http.get('http://127.0.0.1:${port}', (r) => r.on('data', (text) => process.stdout.write(text, () => process.exit()))))`;
      t.equal(
        await first.sh('kubectl exec deploy/web -- node -e "$1"', own),
        'own',
        "a pod's own server keeps that port",
      );
    });

    await t.test(
      'a LoadBalancer Service reports PortInUse while another program listens on its port, and recovers when the port is free',
      async (t) => {
        const other = laptop.start(serve(3000));
        await other.printed(/up/);
        await first.sh('kubectl expose deployment web --name=late --type=LoadBalancer --port=3000 --target-port=80');
        const conditions = "kubectl get service late -o 'jsonpath={.status.conditions[*].reason}'";
        await eventually(conditions, /PortInUse/);
        t.match(await get(await first.sh('flotilla url late')), /^10\.244\./, 'the URL is that of its node port');
        await other.stop();
        await eventually(conditions, /^Listening$/);
      },
    );

    await t.test(
      'a load balancer is reachable from the LAN only while its Service has the annotation flotilla.dev/lan',
      async (t) => {
        const url = `http://${laptop.address}:3000/`;
        const isRefused = async (): Promise<boolean> => (await outside.run(['curl', url])).code === 7;
        t.ok(await isRefused());
        await first.sh('kubectl annotate service late flotilla.dev/lan=true');
        t.match(await outside.sh(`${retrying} ${url}`), /^10\.244\./);
        await eventually('flotilla url', new RegExp(`^Service late: \\S+ ${url}$`, 'm'));
        await first.sh('kubectl annotate service late flotilla.dev/lan-');
        await until('the port is closed', isRefused, { pauseMs: 200 });
      },
    );

    await first.sh('flotilla down');
    await laptop.sh(`cp -a /var/lib/first /var/lib/copy; chown -R ${copy.uid} /var/lib/copy`);
    const restarted = await first.sh('flotilla up --detach');
    await laptop.sh(`ip route add 10.244.0.0/24 via 192.0.2.1 table 52`);
    const network = {
      serviceRange: '172.20.0.0/24',
      nodeRange: '172.21.0.0/24',
      hostPorts: [5432],
      hosts: { '*.example': 'ingress', 'db.office': '192.0.2.7' },
      forwardZones: { consul: '127.0.0.1:8600' },
    };
    const moved = await copy.sh(
      'echo "$1" >single.yaml; flotilla up --adopt --detach --config ./single.yaml',
      JSON.stringify({ network }),
    );

    await t.test(
      "when another user starts a copy of a project, the copy's cluster gets different addresses, and the original cluster keeps its URLs",
      async (t) => {
        t.match(restarted, `Service web: ${webUrl}`);
        t.match(restarted, 'Ingress shop: http://shop.localhost:');
        t.notMatch(moved, webUrl);
        t.match(await get(webUrl), /^10\.244\./);
        t.match(await get(await copy.sh('flotilla url web')), /^10\.245\./);
        // In the copied cluster, the Ingress keeps its address from the original cluster until the ingress controller
        // has started.
        const ingressAddress = "kubectl get ingress shop -o 'jsonpath={..ip}'";
        const original = await first.sh(ingressAddress);
        await until(
          'the copied Ingress has an address of its own',
          async () => {
            return (await copy.sh(`KUBECONFIG=$(flotilla kubeconfig --path) ${ingressAddress}`)) !== original;
          },
          { pauseMs: 500 },
        );
        t.match(await get(await copy.sh('flotilla url ingress/shop | head -1')), /^10\.245\./);
      },
    );

    await t.test(
      'flotilla up picks another pod CIDR if the default overlaps a route of the machine, and uses the configured Service and node CIDRs',
      async (t) => {
        t.match(
          moved,
          "podRange 10.244.0.0/16 overlaps this machine's route to 10.244.0.0/24: it is now 10.245.0.0/16",
        );
        const node = "kubectl get nodes -l disk=fast -o 'jsonpath={..podCIDR} {..addresses[0].address}'";
        t.equal(await copy.sh(node), '10.245.0.0/24 172.21.0.11');
        t.equal(await copy.sh(`kubectl exec deploy/web -- ${retrying} ${office[0]}:8000`), office[0]);
        t.equal(await first.sh(`kubectl exec deploy/web -- ${retrying} ${office[1]}:8000`), office[1]);
        t.match(
          await copy.sh(`kubectl exec deploy/web -- ${retrying} -w ' %{remote_ip}' web`),
          /^10\.245\.\S+ 172\.20\.0\./,
        );
      },
    );

    await t.test(
      'network.hosts adds names to the cluster DNS, and network.forwardZones forwards zones to other servers',
      async (t) => {
        await laptop.start(['node', '-e', nameServer]).printed(/up/);
        const lookUp = (name: string) => copy.sh(`kubectl exec deploy/web -- getent ahostsv4 ${name}.`);
        t.match(await lookUp('db.office'), /^192\.0\.2\.7 /);
        t.match(await lookUp('db.service.consul'), /^192\.0\.2\.99 /);
        t.match(await copy.sh(`kubectl exec deploy/web -- ${retrying} shop.example/cart`), /^10\.245\./);
      },
    );

    await t.test(
      "pods reach the host's localhost ports as host.flotilla.internal, but only those listed in network.hostPorts",
      async (t) => {
        for (const port of [5432, 5433]) await laptop.start(serve(port, '127.0.0.1')).printed(/up/);
        const ask = (port: number): string =>
          `kubectl exec deploy/web -- curl -s host.flotilla.internal:${port} || echo $?`;
        t.equal(await copy.sh(ask(5432)), '127.0.0.1');
        t.equal(await copy.sh(ask(5433)), '7');
        t.equal(await first.sh(ask(5432)), '7');
      },
    );
  },
);

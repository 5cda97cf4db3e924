/** Tests the URLs that the CLI shows for Services and Ingresses. */
import type { Ingress, Service } from '@flotilla/api';
import { ingressUrls, serviceUrls } from '@flotilla/api/urls';
import t from 'tap';

const at = (...ingress: readonly object[]) => ({ loadBalancer: { ingress } });

t.test(
  "serviceUrls builds URLs from a LoadBalancer Service's non-loopback addresses, and reads loopback URLs from its flotilla.dev/Served condition",
  async (t) => {
    const spec = { ports: [{ port: 443 }, { port: 53, protocol: 'UDP' }] };
    const urlsOf = (status: object) => serviceUrls({ spec, status } as unknown as Service);
    t.same(urlsOf(at({ ip: '2001:db8::1' })), ['https://[2001:db8::1]:443/', 'udp://[2001:db8::1]:53']);
    t.same(urlsOf(at({ ip: '127.40.0.1' })), []);
    const served = {
      type: 'flotilla.dev/Served',
      status: 'True',
      message: 'https://127.40.0.1:8443/ data:text/html,x',
    };
    t.same(urlsOf({ conditions: [served] }), ['https://127.40.0.1:8443/']);
  },
);

t.test(
  'ingressUrls returns a URL for each host of an Ingress, and appends .localhost to the host in a local cluster',
  async (t) => {
    const spec = { tls: [{ hosts: ['a.example'] }], rules: [{ host: 'a.example' }, { host: '*.localhost' }, {}] };
    const urlsOf = (status: object) => ingressUrls({ spec, status } as unknown as Ingress);
    t.same(urlsOf({}), []);
    t.same(urlsOf(at({ ip: '192.0.2.1' })), [
      'https://a.example:443/',
      'http://any.localhost:80/',
      'http://192.0.2.1:80/',
    ]);
    t.same(
      urlsOf(at({ ip: '127.40.255.254', ports: [{ port: 8080 }] }, { hostname: 'localhost', ports: [{ port: 7 }] })),
      ['http://a.example.localhost:7/', 'http://any.localhost:7/', 'http://127.40.255.254:8080/'],
    );
  },
);

/** The addresses to which a machine may connect on behalf of a namespace. */
import t from 'tap';
import {
  type AddressHolder,
  type Dial,
  type TargetTrust,
  allowedAddresses,
  checkName,
  checkedDial,
  isOwnAddress,
  targetRefusal,
} from '@flotilla/base';

t.test('an address is allowed by what it leads to, and by who chose it', (t) => {
  const trusts: readonly TargetTrust[] = ['tenant', 'privileged', 'administrator'];
  const cases = `
    address          holder     pods       tenant privileged administrator
    203.0.113.9      outside    routed     yes    yes        yes
    10.244.0.3       namespace  routed     yes    yes        yes
    10.244.0.3       cluster    routed     no     no         yes
    fd00:10:244::3   cluster    routed     no     no         yes
    192.0.2.11       machine    routed     no     yes        yes
    127.0.0.1        machine    routed     no     no         no
    ::1              outside    routed     no     no         no
    127.0.0.1        namespace  routed     no     no         no
    0.0.0.0          outside    routed     no     no         no
    169.254.169.254  outside    routed     no     no         no
    169.254.169.254  namespace  loopback   no     no         no
    127.1.0.2        namespace  loopback   yes    yes        yes
    127.1.0.3        cluster    loopback   no     no         yes
    127.0.0.1        outside    loopback   no     yes        yes`;
  for (const line of cases.trim().split('\n').slice(1)) {
    const [address = '', holder, pods, ...wanted] = line.trim().split(/\s+/u);
    const facts = { holder: holder as AddressHolder, onLoopback: pods === 'loopback' };
    const found = trusts.map((trust) => (targetRefusal(address, { ...facts, trust }) === undefined ? 'yes' : 'no'));
    t.same(found, wanted, line.trim());
  }
  t.end();
});

t.test('every spelling of an address is checked as the address that the kernel would dial', async (t) => {
  const check = (address: string) => Promise.resolve(address === '10.244.0.3' ? 'it is taken' : undefined);
  const refused = { code: 'ADDRESS_FORBIDDEN', message: 'it is taken' };
  for (const host of ['10.244.0.3', '10.244.3', '0xaf40003', '183762947', '::ffff:10.244.0.3', '::ffff:af4:3']) {
    await t.rejects(allowedAddresses(host, check), refused, host);
    await t.rejects(checkName(host, check), refused, host);
  }
  t.same(await allowedAddresses('FD00:0::5', check), [{ address: 'fd00::5', family: 6 }]);
});

t.test('a name is dialed at the address that was checked, so a second lookup cannot change it', async (t) => {
  const dial: Dial = ({ host }) => Promise.reject(new Error(`dialed ${host}`));
  const dialing = checkedDial(dial, () => Promise.resolve(undefined))({ host: 'localhost', port: 80 });
  await t.rejects(dialing, { message: 'dialed 127.0.0.1' });
});

t.test("the machine's own addresses are told from others", async (t) => {
  t.same(await Promise.all(['127.0.0.9', '203.0.113.9'].map((address) => isOwnAddress(address))), [true, false]);
});

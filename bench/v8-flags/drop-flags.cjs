// This script is preloaded into each process that the V8 flags benchmark measures. It patches `v8.setFlagsFromString`
// to ignore flags that match the regular expression in DROPPED_V8_FLAGS.
const v8 = require('node:v8');

const dropped = process.env.DROPPED_V8_FLAGS;
const { setFlagsFromString } = v8;
v8.setFlagsFromString = (flag) => {
  if (!dropped || !new RegExp(dropped).test(flag)) setFlagsFromString(flag);
};

// Preloaded into each measured process. V8 never gets the flags whose text matches the pattern in DROPPED_V8_FLAGS.
const v8 = require('node:v8');

const dropped = process.env.DROPPED_V8_FLAGS;
const { setFlagsFromString } = v8;
v8.setFlagsFromString = (flag) => {
  if (!dropped || !new RegExp(dropped).test(flag)) setFlagsFromString(flag);
};

// What the Node.js application of recorded_faults.py does.

/** Blocks the event loop for most of the time, as a timer with too much work does. @type {() => void} */
exports.refresh = () => {
  setInterval(() => {
    const end = Date.now() + 900;
    while (Date.now() < end);
  }, 20);
};

package etcdlog

// What the tests need to know of the package. They are outside of it, because the etcd that they
// use is built on it.
const LeaseTime = leaseTTL

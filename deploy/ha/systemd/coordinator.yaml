# Settings of the coordinator that gavel.service runs on each of three machines, for a log in etcd. The packages have
# this file, etcd.env and gavel-etcd.service in /usr/share/doc/gavel/ha. It is the same on all machines. Start etcd
# first, and make the log once:
#
#   cd /usr/share/doc/gavel/ha
#   sudo cp coordinator.yaml etcd.env /etc/gavel/         # on each machine; then edit both, and coordinator.env
#   sudo cp gavel-etcd.service /etc/systemd/system/
#   sudo systemctl enable --now --no-block gavel-etcd     # it is ready when most members run
#   sudo -u gavel gavel log init 'etcd://…'               # on one machine only, with the address of data, below
#   sudo systemctl enable --now gavel
#
# Clients name all coordinators, in any order: GAVEL_ADDR=node-1:7440,node-2:7440,node-3:7440

data: etcd://node-1:2379,node-2:2379,node-3:2379/gavel?ca=/etc/gavel/tls/ca.pem&cert=/etc/gavel/tls/cert.pem&key=/etc/gavel/tls/key.pem

# How far the log has come, as this machine has seen it: some hundred bytes, by which the coordinator notices that etcd
# was set back. Never restore them together with etcd.
witness: /var/lib/gavel

# The databases. Their URLs are in /etc/gavel/coordinator.env, since they hold passwords.
resource:
  bank_a: env:BANK_A
  bank_b: env:BANK_B

# Roll back an application that is silent for this long while its prepared branches block other sessions.
silent-client: 5s

# The certificate must have the host name of the machine: that is how the coordinators find each other.
grpc: 0.0.0.0:7440
http: 0.0.0.0:7441
tls-cert: /etc/gavel/tls/cert.pem
tls-key: /etc/gavel/tls/key.pem
tls-ca: /etc/gavel/tls/ca.pem

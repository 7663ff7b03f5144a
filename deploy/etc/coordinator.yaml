# Settings of the coordinator that gavel.service runs. Each key is a flag of `gavel coordinator` as well, and
# gavel-coordinator(1) explains them. What is not set here has its default.
#
# The URLs of the databases hold passwords, so they stand in coordinator.env beside this file. After a
# change of either file, look whether the coordinator would find everything (before the first start there is no
# log), and start it:
#
#   sudo sh -c 'set -a; . /etc/gavel/coordinator.env; runuser -u gavel -- gavel coordinator --config /etc/gavel/coordinator.yaml --check'
#   sudo systemctl enable gavel
#   sudo systemctl restart gavel

# The log. The first start of the service makes it. To give it a disk, mount the disk here. Commands that write
# to it must run as its user, by sudo -u gavel.
#
# The service may write nowhere else. If you name another directory here, or in a resource kv:DIR below, allow it
# first. It cannot be in /home.
#
#   sudo install -d -o gavel -g gavel -m 700 DIR
#   sudo -u gavel gavel log init DIR     # for the log alone: the service makes it in /var/lib/gavel only
#   sudo systemctl edit gavel            # add two lines: [Service] and ReadWritePaths=DIR
data: /var/lib/gavel

# The databases, under the names by which applications enlist them. grpc://HOST:PORT is a participant.
resource:
  bank_a: env:BANK_A
  bank_b: env:BANK_B

# Roll back an application that is silent for this long while its prepared branches block other sessions.
silent-client: 5s

# Beyond this machine the coordinator needs certificates that the user gavel can read.
# grpc: 0.0.0.0:7440
# http: 0.0.0.0:7441
# tls-cert: /etc/gavel/tls/cert.pem
# tls-key: /etc/gavel/tls/key.pem
# tls-ca: /etc/gavel/tls/ca.pem

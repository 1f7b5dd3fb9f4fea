# Runs in the guest: makes it a cluster of one host, as the quick start does for three. $1 is the package.

DISK=/dev/disk/by-id/virtio-data
dpkg --install "/share/$1"
levee init --meta 127.0.0.1 --out cluster --node guest=127.0.0.1:$DISK
install -m 0644 -t /etc/levee cluster/guest/*.toml
install -m 0600 -o levee-meta -t /etc/levee cluster/guest/levee-metad.{credentials,key}
install -m 0600 -o levee -t /etc/levee cluster/guest/levee-stored.credentials
levee-stored format $DISK --cores 1
systemctl enable --now levee-metad levee-stored
until levee login --token-file cluster/admin.token; do sleep 1; done
until levee status | grep '1 of 1 up'; do sleep 1; done

levee token create target --role admin --expires 365d |
    install -m 0600 -o levee-target /dev/stdin /etc/levee/target.token
cat >/etc/levee/target.env <<EOF
LEVEE_TARGET_OPTIONS=--listen 127.0.0.1:3260
LEVEE_CLUSTER=https://127.0.0.1:7400
LEVEE_TOKEN_FILE=/etc/levee/target.token
EOF
systemctl enable --now levee-target

#!/bin/bash
# layers.sh NAME... installs Debian's packages into image layers: base.tgz, and on top of it NAME.tgz
# for each argument. It works in the current directory, which must contain entrypoints/.
# It needs root, mmdebstrap, overlayfs and a mount namespace of its own.
set -euo pipefail
umask 022
export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp

# Use the same Debian mirror as this machine's apt, if it has one.
mirror=$(grep -rhE '^(URIs:|deb )' /etc/apt/sources.list /etc/apt/sources.list.d 2>/dev/null |
	grep -oE 'https?://[^ ]+' | grep -E '/debian/?$' | head -n1 || true)

# The download may run as root, because apt's own user can't enter root's cache directory.
mmdebstrap --mode=root --variant=apt --include=gosu,tini,dumb-init --skip=cleanup/apt/lists \
	--aptopt='Acquire::Retries "3"' --aptopt='APT::Sandbox::User "root"' \
	--dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/'{doc,man,locale}'/*' \
	bookworm base "${mirror:-http://deb.debian.org/debian}"
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin base/usr/sbin/policy-rc.d # packages start no daemons
tar -C base --numeric-owner --exclude='./dev/*' --exclude='./var/lib/apt/lists/*' -c . | gzip -1 >base.tgz

# begin mounts a new layer at root/.
begin() {
	mkdir upper work root
	mount -t overlay overlay -o lowerdir=base,upperdir=upper,workdir=work,metacopy=off,redirect_dir=off root
}

# add PACKAGE installs a package into the layer.
add() { chroot root sh -ec "apt-get install -y --no-install-recommends $1; apt-get clean"; }

# end NAME adds the entry point, and writes the layer to NAME.tgz.
end() {
	install "entrypoints/$1.sh" root/usr/local/bin/entrypoint
	umount root
	find upper -type c -delete # overlayfs's marks for deleted files
	tar -C upper --numeric-owner -c . | gzip -1 >"$1.tgz"
	rm -rf upper work root
}

fill_nginx() {
	add nginx
	ln -sf /dev/stdout root/var/log/nginx/access.log
	ln -sf /dev/stderr root/var/log/nginx/error.log
	sed -i 's|^error_log .*|error_log /var/log/nginx/error.log notice;|' root/etc/nginx/nginx.conf
}

fill_redis() {
	add redis-server
	chroot root install -d -o redis -g redis /data
}

fill_postgres() {
	echo 'create_main_cluster = false' | install -Dm644 /dev/stdin root/etc/postgresql-common/createcluster.conf
	add postgresql-15
	rm -rf root/usr/lib/*/lib{LLVM,z3}* root/usr/lib/postgresql/15/lib/{bitcode,llvmjit*} # large, and only for JIT
	echo "listen_addresses = '*'" >>root/usr/share/postgresql/15/postgresql.conf.sample
	chroot root install -d -o postgres -g postgres -m 1777 /var/lib/postgresql/data /run/postgresql
}

fill_mariadb() {
	add 'mariadb-server-core mariadb-client-core'
	chroot root useradd --system --user-group mysql
	chroot root install -d -o mysql -g mysql /var/lib/mysql /run/mysqld
}

fill_wordpress() {
	add 'wordpress wordpress-theme-twentytwentythree apache2 libapache2-mod-php php-mysql php-xml'
	# Debian spreads the files over several packages, and some of its links lead to packages that are only recommended.
	chroot root sh -ec 'find /usr/share/wordpress -xtype l -delete; cp -rL /usr/share/wordpress /usr/src/wordpress'
	rm -rf root/usr/share/wordpress root/var/www/html/* root/usr/src/wordpress/{wp-config.php,.htaccess}
	ln -sf /dev/stdout root/var/log/apache2/access.log
	ln -sf /dev/stderr root/var/log/apache2/error.log
}

fill_rabbitmq() {
	add rabbitmq-server
	echo '[rabbitmq_management].' >root/etc/rabbitmq/enabled_plugins
	printf '%s\n' 'loopback_users.guest = false' 'log.console = true' >root/etc/rabbitmq/rabbitmq.conf
}

fill_php() {
	add php8.2-fpm
	sed -i 's|^listen = .*|listen = 9000|' root/etc/php/8.2/fpm/pool.d/www.conf
	sed -i 's|^error_log = .*|error_log = /proc/self/fd/2|; /^pid = /d' root/etc/php/8.2/fpm/php-fpm.conf
	ln -s /usr/sbin/php-fpm8.2 root/usr/local/bin/php-fpm
}

for name; do
	begin
	"fill_$name"
	end "$name"
done

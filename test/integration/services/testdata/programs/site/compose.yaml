services:
  web:
    image: ${NGINX}
    restart: always
    ports: ["8081:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [app]
    environment:
      RELEASE: ${RELEASE}
  app:
    image: ${PHP}
    restart: always
    command: [sh, -c, "chown www-data /data && exec php-fpm --nodaemonize"]
    volumes: ["./html:/var/www/html:ro", "./data:/data"]
    environment:
      RELEASE: ${RELEASE}

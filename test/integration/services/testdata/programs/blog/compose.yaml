# The uploads are in the VOLUME of WordPress's image, which the file does not mention.
services:
  db:
    image: ${MARIADB}
    restart: always
    volumes: ["db_data:/var/lib/mysql"]
    environment:
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wordpress
      MYSQL_PASSWORD: ${PASSWORD}
      RELEASE: ${RELEASE}
    healthcheck: # too impatient for the first start
      test: mariadb -h 127.0.0.1 -u wordpress -p"$$MYSQL_PASSWORD" -e 'SELECT 1'
      interval: 2s
      retries: 2
  wordpress:
    image: ${WORDPRESS}
    restart: always
    ports: ["8080:80"]
    depends_on:
      db: {condition: service_healthy}
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${PASSWORD}
      RELEASE: ${RELEASE}
volumes:
  db_data:
